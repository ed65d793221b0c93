package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/internal/backup/lineage"
)

// A descent is what a snapshot shows about the history that it belongs to.
type descent struct {
	cluster lineage.Cluster
	sample  lineage.Sample
	resumes bool   // see lineage.History.Resumes
	cause   string // why it begins a timeline; "" if it does not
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

func (o *CreateOptions) readDescent(ctx context.Context, f dbfile.History, s *snapshot.Spool,
	member snapshot.Member, h *lineage.History,
) (d descent, err error) {
	d.cluster = o.clusterOf(member)
	d.cluster.Revision = s.Revision
	if d.sample, err = lineage.SampleOf(ctx, f); err == nil {
		d.resumes, err = h.Resumes(ctx, d.cluster, d.sample)
	}
	return d, err
}

// yield refuses a stray etcd, unless a person accepts it.
func (o *CreateOptions) yield(ctx context.Context, d descent, h *lineage.History, cause string) error {
	if o.Adopt || d.resumes {
		return nil
	}
	return h.Yield(ctx, d.cluster, cause, lineage.Grace)
}

// unlike returns why a snapshot does not continue a backup whose revisions it has compacted, or "".
func (d descent) unlike(ctx context.Context, h *lineage.History, last *manifest.Manifest, s *snapshot.Spool,
	rec marks.Recorded,
) (string, error) {
	if s.CompactRevision <= last.Database.CompactRevision {
		return "", nil // hashes decide
	}
	isLater := func(g marks.RecordedGap) bool { return g.To > last.Database.Revision }
	followed := rec.Check > s.CompactRevision && !slices.ContainsFunc(rec.Gaps, isLater)
	switch k, err := h.Kinship(ctx, d.sample, last.Timeline); {
	case err != nil:
		return "", err
	case k == lineage.Unrelated:
		return "the cluster's oldest records differ from those of backup " + string(last.ID), nil
	case k == lineage.Unknown && !followed && d.cluster.IsStrangerTo(last):
		return lineage.OtherMembers, nil
	}
	return "", nil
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
	if d, err = o.readDescent(ctx, f, s, member, h); err != nil {
		return t, d, err
	}
	if t, err = o.timeline(ctx, f, s, member, past, &d); err != nil {
		return t, d, err
	}
	began := d.cause
	if past.Last != nil && !h.Hears(past.Last.Signed) {
		d.cause = "" // until keys are pinned, a stranger's backup can end a timeline, but it is no evidence
	}
	if err := o.yield(ctx, d, h, cmp.Or(d.cause, h.Rejects(t, d.cluster))); err != nil {
		return t, d, err
	}
	if began != "" && o.Began != nil {
		o.Began(t, began)
	}
	// Most breaks are also found without their note, and coordination must not stop a backup.
	_ = h.NoteOrigin(ctx, t, d.cluster, d.cause, d.resumes)
	if o.Adopt {
		err = h.Accept(ctx, t, o.Host)
	}
	return t, d, err
}
