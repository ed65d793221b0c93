package backup

import (
	"cmp"
	"context"
	"errors"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/internal/backup/continuity"
	"etcd-steward/internal/backup/lineage"
)

// A descent is what a snapshot shows about the history that it belongs to.
type descent struct {
	file    dbfile.History // open only while the snapshot is placed
	cluster lineage.Cluster
	term    uint64 // 0 without a quorum
	reading continuity.Reading
	resumes bool   // see lineage.History.Resumes
	began   string // why it begins a timeline; "" if it does not
	cause   string // began, if that rests on evidence
}

func (o *CreateOptions) clusterOf(member snapshot.Member) lineage.Cluster {
	return lineage.Cluster{ID: member.ClusterID, Members: member.Members, Host: o.Host}
}

// admit checks that a member's cluster belongs here.
func (o *CreateOptions) admit(ctx context.Context, member snapshot.Member, h *lineage.History,
	seen time.Time,
) error {
	if !o.Adopt {
		return h.Admit(ctx, o.clusterOf(member), seen)
	}
	err := o.Repo.Adopt(ctx, member.ClusterID, o.Host, seen)
	if _, exists := o.Repo.Identity(); exists && errors.Is(err, store.Denied) {
		return nil // a master's keys cannot write a successor; the backup itself admits the cluster
	}
	return err
}

// yield refuses a stray etcd, unless a person accepts it.
func (o *CreateOptions) yield(ctx context.Context, d descent, h *lineage.History, cause string) error {
	if o.Adopt || d.resumes {
		return nil
	}
	return h.Yield(ctx, d.cluster, cause, lineage.Grace)
}

// placeSnapshot returns the timeline of a spooled snapshot, and tells later readers how it came about.
func (o *CreateOptions) placeSnapshot(ctx context.Context, s *snapshot.Spool, member snapshot.Member,
	past history,
) (t object.Timeline, d descent, err error) {
	f, err := s.Open()
	if err != nil {
		return t, d, err
	}
	defer func() { _ = f.Close() }() // it was only read
	h := past.lineage
	d = descent{file: f, cluster: o.clusterOf(member)}
	d.cluster.Revision = s.Revision
	if member.Quorum {
		d.term = member.RaftTerm
	}
	if t, err = o.timeline(ctx, past, &d); err != nil {
		return t, d, err
	}
	if err := o.yield(ctx, d, h, cmp.Or(d.cause, h.Rejects(t, d.cluster))); err != nil {
		return t, d, err
	}
	if d.began != "" && o.Began != nil {
		o.Began(t, d.began)
	}
	// Most breaks are also found without their note, and coordination must not stop a backup.
	_ = h.NoteOrigin(ctx, t, d.cluster, d.cause, d.resumes)
	chosen, _ := h.Default()
	file := h.LastSnapshot(chosen)
	if file != nil && h.Imported(file.ID) && s.Revision < file.Database.Revision {
		_ = h.NoteDoubt(ctx, file, file.Database.Revision, o.Now()) // an import opens no break, but it stays
	}
	if o.Adopt {
		err = h.Accept(ctx, t, o.Host)
	}
	return t, d, err
}
