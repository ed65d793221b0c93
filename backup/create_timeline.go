package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
)

// recorderAlive is the maximum age of the mark of a running recorder, which writes it every minute.
const recorderAlive = 10 * time.Minute

// timeline returns the first of its cluster's open timelines that a snapshot does not contradict, and ends
// those that it does. If a timeline began during the stream, the snapshot may be of either history, so it is
// compared with what that one has now. An outline may be undecided then.
func (o *CreateOptions) timeline(ctx context.Context, past history, d *descent) (object.Timeline, error) {
	if t, ok, err := o.continued(ctx, past, d); ok || err != nil {
		return t, err
	}
	t := past.firstOpen(d.cluster.ID)
	for ; t.Cut < repo.CutMax; t.Cut++ {
		mark, marked, err := o.readMark(ctx, t)
		if err != nil {
			return t, err
		}
		if mark.Ended != "" {
			continue
		}
		why, err := o.contradicts(ctx, past, d, t, mark)
		if err != nil || why == "" {
			return t, err
		}
		d.began = why
		// Until keys are pinned, a stranger's backup can end a timeline, but it is no evidence of a break.
		if past.Last != nil && !past.lineage.Hears(past.Last.Signed) {
			continue
		}
		d.cause = why
		if err := o.yield(ctx, *d, past, why); err != nil {
			return t, err
		}
		if marked { // for future recorders; a running one detects it itself
			mark.Ended = why
			if err := o.Repo.Marks().PutRecorded(ctx, mark); err != nil && !errors.Is(err, store.Denied) {
				return t, err
			}
		}
	}
	return t, fmt.Errorf("cluster %s has reached the maximum of %d timelines", t.Cluster, t.Cut)
}

// contradicts returns why a snapshot does not continue a timeline; "" if it may.
func (o *CreateOptions) contradicts(ctx context.Context, past history, d *descent, t object.Timeline,
	mark coord.Recorded,
) (_ string, err error) {
	known, before := past.open[t]
	if !before {
		if known, err = past.lineage.Past(ctx, t, nil, mark); err != nil {
			return "", err
		}
	}
	last := past.lastOn(t)
	v, err := o.compare(ctx, d, known, last)
	if err != nil {
		return "", err
	}
	if d.resumes, err = past.lineage.Resumes(ctx, d.cluster, d.reading); err != nil {
		return "", err
	}
	if d.resumes && last != nil && past.lineage.Aside(t) {
		return "the history before the break has returned", nil
	}
	if why := o.returned(past, t); why != "" {
		return cmp.Or(v.Contradiction(), why), nil
	}
	if v.Answer == timeline.CannotTell && d.cluster.Revision >= known.Reach {
		// Coordination must not stop a backup.
		_ = past.lineage.NoteDoubt(ctx, last, known.Reach, o.Now())
	}
	return v.Contradiction(), nil
}

// returned is [timeline.History.Returned], unless a person accepts the cluster.
func (o *CreateOptions) returned(past history, t object.Timeline) string {
	if o.Adopt {
		return ""
	}
	return past.lineage.Returned(t)
}

// compare applies the rule to a snapshot. last is the timeline's newest one, if it has any.
func (o *CreateOptions) compare(ctx context.Context, d *descent, known timeline.Past,
	last *object.Manifest,
) (_ timeline.Verdict, err error) {
	if d.reading, err = timeline.ReadSnapshot(ctx, d.file, known); err != nil {
		return timeline.Verdict{}, err
	}
	now := d.reading.Present
	now.Term, now.Strangers = d.term, last != nil && d.cluster.IsStrangerTo(last)
	if now.Revision < max(known.Reach, known.Highest) { // the member may only lag
		alone := snapshot.Cluster{Access: o.Cluster.Access, Local: true} // others may have other data
		alone.Endpoints = []string{d.member.Endpoint}
		quorum, _ := timeline.AskCluster(ctx, alone.Look, o.Host)
		now.Revision = quorum.Revision
	}
	return timeline.Compare(known, now), nil
}

// continued returns the newest timeline whose running recorder vouches for a snapshot. That overrules a
// newest backup that may be forged, unless the backup is signed and the recorder has been silent since.
func (o *CreateOptions) continued(ctx context.Context, past history, d *descent,
) (object.Timeline, bool, error) {
	alive := o.Now().Add(-recorderAlive)
	if m := past.Last; m != nil && past.lineage.IsEvidence(m.Signed) && m.ID.Time().After(alive) {
		alive = m.ID.Time()
	}
	slices.SortFunc(past.marks, func(a, b coord.Recorded) int {
		return cmp.Compare(b.Timeline.Cut, a.Timeline.Cut)
	})
	for _, mark := range past.marks {
		switch {
		case mark.Timeline.Cluster != d.cluster.ID, mark.Ended != "", mark.Time.Before(alive), mark.Check == 0:
			continue // it records something else, or has stopped
		case o.returned(past, mark.Timeline) != "":
			continue
		case past.Last != nil && past.Last.Timeline == mark.Timeline &&
			past.Last.Database.Revision <= mark.Highest && past.lineage.IsEvidence(past.Last.Signed):
			continue // that backup claims nothing that the recorder has not seen
		}
		v, err := o.compare(ctx, d, timeline.MarkPast(mark), nil)
		if err != nil || v.Answer == timeline.Same {
			return mark.Timeline, err == nil, err
		}
	}
	return object.Timeline{}, false, nil
}

// readOpen reads what is known of the timelines that a cluster's next snapshot may be compared with.
func (o *CreateOptions) readOpen(ctx context.Context, past history, id object.ClusterID,
) (map[object.Timeline]timeline.Past, error) {
	open := map[object.Timeline]timeline.Past{}
	first := past.firstOpen(id)
	for t := first; t.Cut < repo.CutMax; t.Cut++ {
		mark, marked, err := o.readMark(ctx, t)
		if err != nil || !marked && t != first {
			return open, err
		}
		if mark.Ended != "" {
			continue
		}
		known, err := past.lineage.Past(ctx, t, past.lastOn(t), mark)
		if err != nil {
			return nil, err
		}
		for _, e := range past.Catalog.Entries { // a manifest that cannot be read still has its name
			if e.Timeline == t && e.Manifest.Key != "" {
				known.Highest = max(known.Highest, e.Revision)
			}
		}
		open[t] = known
	}
	return open, nil
}

// readMark returns a recorder's mark; false if there is none that this role may read.
func (o *CreateOptions) readMark(ctx context.Context, t object.Timeline) (coord.Recorded, bool, error) {
	mark, ok, err := o.Repo.Marks().Recorded(ctx, t)
	if errors.Is(err, store.Denied) {
		err = nil
	}
	return mark, ok, err
}

// firstOpen returns a cluster's newest timeline.
func (h history) firstOpen(id object.ClusterID) object.Timeline {
	return repo.NextTimeline(h.Catalog, h.Last, id, 0, 0, false) // without quorum, nothing is cut
}

// lastOn returns the newest readable manifest of a timeline; nil if it has none.
func (h history) lastOn(t object.Timeline) *object.Manifest {
	if h.Last != nil && h.Last.Timeline == t {
		return h.Last
	}
	return h.lineage.LastSnapshot(t)
}

// checkedRevisions returns the revisions whose records are compared with marks.
func (h history) checkedRevisions() (revs []revision.Revision) {
	for _, mark := range h.marks {
		revs = append(revs, mark.Check)
	}
	for _, known := range h.open {
		checked, _ := known.Newest(object.RevisionMax, timeline.FactEvents)
		revs = append(revs, checked.Revision)
	}
	return revs
}

// endOlder ends the cluster's older timelines, so that a running recorder continues on the one of the
// snapshot. A failure is left to the next backup.
func (o *CreateOptions) endOlder(ctx context.Context, c *repo.Catalog, line object.Timeline) {
	older := *c
	older.Recorded = slices.DeleteFunc(slices.Clone(c.Recorded), func(t object.Timeline) bool {
		return t.Cluster != line.Cluster || t.Cut >= line.Cut
	})
	marks, _ := point.ReadRecorded(ctx, o.Repo, &older)
	for _, rec := range marks {
		if rec.Ended == "" {
			rec.Ended = timeline.ContinuedAs + line.String()
			_ = o.Repo.Marks().PutRecorded(ctx, rec)
		}
	}
}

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
