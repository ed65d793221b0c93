package point

import (
	"context"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// ReadMembers finds out whether the members have changed between the snapshot and the point. If the store
// does not say, it adds a note.
func (l *Located) ReadMembers(ctx context.Context) {
	if l.repo == nil || l.asked.ID != "" && l.asked.Revision == 0 {
		return
	}
	rev := l.Revision
	if rev == l.Top { // a change of the members can be stored before the last writes
		rev = object.RevisionMax
	}
	var err error
	l.members, err = timeline.MembersAt(ctx, l.repo, l.Snapshot, rev, l.asked.Time)
	if err != nil {
		l.Notes = append(l.Notes, "the members may have changed since the snapshot: "+err.Error())
	}
}

// Members returns the cluster's members at the point. Before ReadMembers, those are the snapshot's.
func (l *Located) Members() []object.ClusterMember {
	if l.members == nil {
		return l.Snapshot.Source.Members
	}
	return l.members
}
