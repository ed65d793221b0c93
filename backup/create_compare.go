package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/internal/probe"
)

// keptHashAge is how long the hashes of a compaction count as a comparison. Those of Kubernetes are at most
// 15 minutes behind.
const keptHashAge = time.Hour

// errNewSides means that a snapshot was not stored, since it has shown that members differ.
var errNewSides = errors.New("the members' snapshots differ")

// compareMembers compares a snapshot with those of other members, unless the survey's hashes do as well. If
// they differ, it adds that to the survey's view, and returns errNewSides.
func (o *CreateOptions) compareMembers(ctx context.Context, s *snapshot.Spool, member snapshot.Member,
	past history,
) (skipped, err error) {
	v := past.survey.view
	last := past.lineage.Comparison().In(v, v)
	all := past.compareAll || last.Differs()
	if v.Snapshots.Differs() || !all && o.isConfirmed(member, past) {
		return nil, nil
	}
	spool := o.Spool
	spool.Progress = func(done, total int64) { o.Progress.Report("compare", done, total) }
	found, skipped := s.Compare(ctx, o.Cluster, member,
		snapshot.CompareOptions{Others: past.survey.witnesses(member, last), All: all, Spool: spool})
	if v.SetSnapshots(found); found.Differs() {
		o.noteComparison(ctx, past, nil) // now, since the backup may fail
		return skipped, errNewSides
	}
	return skipped, ctx.Err()
}

// witnesses returns the voters that may have a member's data. They take turns, so that a few backups compare
// all of them.
func (s survey) witnesses(m snapshot.Member, last *probe.Comparison) (all []snapshot.Member) {
	var previous uint64
	for _, a := range s.view.Answering() {
		if a.MemberID == m.ID || a.ClusterID != uint64(m.ClusterID) {
			continue
		}
		if last.Of(a.MemberID) != nil {
			previous = max(previous, a.MemberID)
		}
		isApart := func(side probe.Side) bool { return side.Has(a.MemberID) && !side.Has(m.ID) }
		if a.Quorum && !a.Learner && !slices.ContainsFunc(s.Sides, isApart) {
			all = append(all, snapshot.Member{
				Endpoint: a.Endpoint, ID: a.MemberID, ClusterID: m.ClusterID,
				Name: s.view.Agreed().NameOf(a.MemberID),
			})
		}
	}
	// The subtraction wraps around, so the order begins after the previous one.
	slices.SortFunc(all,
		func(a, b snapshot.Member) int { return cmp.Compare(a.ID-previous-1, b.ID-previous-1) })
	return all
}

// isConfirmed reports whether another member has the data of m, or the cluster has no other voter.
func (o *CreateOptions) isConfirmed(m snapshot.Member, past history) bool {
	v := past.survey.view
	own := v.ByID(m.ID)
	if own.Members != nil &&
		!slices.ContainsFunc(own.Members, func(p probe.Member) bool { return p.ID != m.ID && !p.Learner }) {
		return true
	}
	hashOf := func(a *probe.Answer) *probe.Hash { return a.Hash }
	if own.SnapshotHash != nil {
		hashOf = func(a *probe.Answer) *probe.Hash { return a.SnapshotHash }
	} else if own.Hash == nil || v.Kept && o.isOutdated(*own.Hash, past) {
		return false
	}
	return slices.ContainsFunc(v.Answering(), func(a *probe.Answer) bool {
		return a.MemberID != m.ID && hashOf(a) != nil && *hashOf(a) == *hashOf(own)
	})
}

// isOutdated reports whether a compaction was long ago, or lags far behind, as with a retention of days.
func (o *CreateOptions) isOutdated(kept probe.Hash, past history) bool {
	long := o.Now().Add(-keptHashAge)
	for _, e := range past.Catalog.Entries {
		if past.Last != nil && e.Timeline == past.Last.Timeline && e.Time().Before(long) &&
			int64(e.Revision) > kept.Revision {
			return true
		}
	}
	return past.survey.view.HashedAt.Before(long)
}

// confirm decides whether a backup counts as proven, and stores that before its manifest.
func (o *CreateOptions) confirm(ctx context.Context, m *object.Manifest, member snapshot.Member,
	past history, skipped error,
) {
	if !o.isConfirmed(member, past) {
		m.Confirmation = object.Unconfirmed
		why := "no other voter answers with a quorum"
		if skipped != nil {
			why = strings.ReplaceAll(skipped.Error(), "\n", "; ")
		}
		if !past.survey.IsSplit() { // that has its own warning
			o.doubt("the data of " + member.Name + " is not compared with another member's: " + why)
		}
	}
	o.noteComparison(ctx, past, m)
}

// noteComparison only warns of a failure: coordination must not stop a backup. m may be nil.
func (o *CreateOptions) noteComparison(ctx context.Context, past history, m *object.Manifest) {
	var unconfirmed []object.SnapshotID
	if m != nil && m.Confirmation == object.Unconfirmed {
		unconfirmed = append(unconfirmed, m.ID)
	}
	v := past.survey.view
	if err := past.lineage.NoteComparison(ctx, v, v.Snapshots, unconfirmed...); err != nil {
		o.doubt("the comparison of the members is not stored: " + err.Error())
	}
}

func (o *CreateOptions) doubt(warning string) {
	if o.Uncompared != nil {
		o.Uncompared(warning)
	}
}
