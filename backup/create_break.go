package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
)

// A descent is what a snapshot shows about the history that it belongs to.
type descent struct {
	file    dbfile.History // open only while the snapshot is placed
	member  snapshot.Member
	cluster timeline.Cluster
	term    uint64 // 0 without a quorum
	reading timeline.SnapshotReading
	resumes bool   // see timeline.History.Resumes
	began   string // why it begins a timeline; "" if it does not
	cause   string // began, if that rests on evidence
	// continuesBreak reports that its timeline has snapshots, and is not the default anyway.
	continuesBreak bool
}

func (o *CreateOptions) clusterOf(member snapshot.Member) timeline.Cluster {
	return timeline.Cluster{ID: member.ClusterID, Members: member.Members, Host: o.Host}
}

// admit checks that a member's cluster belongs here.
func (o *CreateOptions) admit(ctx context.Context, member snapshot.Member, h *timeline.History,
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

// yield keeps a snapshot from changing the default, unless it may or a person accepts it. cause is why it
// would begin a break, if it would.
func (o *CreateOptions) yield(ctx context.Context, d descent, past history, cause string) error {
	h := past.lineage
	moves := cmp.Or(cause, h.Replaced(d.cluster))
	switch {
	case o.Adopt, d.resumes:
		return nil
	case past.mustContinue && d.cause != "":
		return errOtherHistory
	case moves != "" && !d.member.Quorum && len(d.member.Members) > 1 && !d.continuesBreak:
		return &variantError{d.member, fmt.Sprintf("%s has no quorum, and %s", d.member.Name, moves)}
	}
	return h.Yield(ctx, d.cluster, cause, timeline.LiveGrace)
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
	d = descent{file: f, member: member, cluster: o.clusterOf(member).SeenIn(past.survey.view)}
	d.cluster.Revision = s.Revision
	if member.Quorum {
		d.term = member.RaftTerm
	}
	if t, err = o.timeline(ctx, past, &d); err != nil {
		return t, d, err
	}
	d.continuesBreak = h.Aside(t) && h.LastSnapshot(t) != nil
	if err := o.yield(ctx, d, past, cmp.Or(d.cause, h.Rejects(t, d.cluster))); err != nil {
		return t, d, err
	}
	if err := o.compareWithImport(ctx, h, &d, t); err != nil {
		return t, d, err
	}
	if d.began != "" && o.Began != nil {
		o.Began(t, d.began)
	}
	// Most breaks are also found without their note, and coordination must not stop a backup.
	_ = h.NoteOrigin(ctx, t, d.cluster, d.cause, d.resumes)
	if o.Adopt {
		err = h.Accept(ctx, t, o.Host)
	}
	return t, d, err
}

// compareWithImport applies the rule to a snapshot that displaces an imported file as the default. A file
// cannot overrule a timeline's own snapshots, so only the first of them can be a break. Otherwise the file
// is kept, as the last point before a doubt.
func (o *CreateOptions) compareWithImport(ctx context.Context, h *timeline.History, d *descent,
	t object.Timeline,
) error {
	file := h.DefaultImport()
	if file == nil || d.cause != "" {
		return nil
	}
	known, err := h.SnapshotPast(ctx, file)
	if err != nil {
		return err
	}
	v, err := o.compare(ctx, d, known, file)
	switch {
	case err != nil, v.Answer == timeline.Same:
	case v.Answer == timeline.Different && h.LastSnapshot(t) == nil:
		d.began, d.cause = v.Why, v.Why
	default:
		_ = h.NoteDoubt(ctx, file, known.Reach, o.Now()) // coordination must not stop a backup
	}
	return err
}
