package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"etcd-steward/backup/changes"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/internal/backup/lineage"
)

// recorderAlive is the maximum age of the mark of a running recorder, which writes it every minute.
const recorderAlive = 10 * time.Minute

// timeline returns the timeline of a spooled snapshot. Revisions and raft terms alone do not decide it, since
// a history that was cut may have grown past both. So the snapshot is compared with the newest timeline: with
// the last revision that its recorder noted before the stream, or else with the hash of its newest snapshot.
// A timeline that has ended gets no further snapshot. If its successor began during the stream, the snapshot
// may be of either history, so it is compared with that one's present mark. An outline may be undecided then.
//
// If the newest backup may be forged, a running recorder takes precedence: if the snapshot contains what it
// noted, no history was cut.
func (o *CreateOptions) timeline(ctx context.Context, f dbfile.History, s *snapshot.Spool,
	member snapshot.Member, past history, d *descent,
) (object.Timeline, error) {
	if t, ok, err := continued(ctx, f, s, member, past.marks, o.Now()); ok || err != nil {
		return t, err
	}
	id, term := member.ClusterID, member.RaftTerm
	t := repo.NextTimeline(past.Catalog, past.Last, id, s.Revision, term, member.Quorum)
	d.cause = past.wentBack(t, s.Revision, term)
	for first := t; t.Cut < repo.CutMax; t.Cut++ {
		rec, known, err := o.Repo.Marks().Recorded(ctx, t)
		if err != nil && !errors.Is(err, store.Denied) {
			return t, err
		}
		if known && rec.Ended != "" {
			continue
		}
		noted, before := past.open[t]
		if !before && t != first {
			noted = rec
		}
		why, err := d.contradicts(ctx, f, s, noted, past, t)
		if err == nil && why == "" {
			why = o.fellBehind(ctx, s, noted)
		}
		if err != nil || why == "" {
			return t, err
		}
		if err := o.yield(ctx, *d, past.lineage, why); err != nil {
			return t, err
		}
		d.cause = why
		if known { // for future recorders; a running one detects it itself
			rec.Ended = why
			if err := o.Repo.Marks().PutRecorded(ctx, rec); err != nil && !errors.Is(err, store.Denied) {
				return t, err
			}
		}
	}
	return t, fmt.Errorf("cluster %s has reached the maximum of %d timelines", t.Cluster, t.Cut)
}

// readOpenMarks reads the marks of the timelines that a cluster's next snapshot may be compared with.
func (o *CreateOptions) readOpenMarks(ctx context.Context, past *repo.Past, id object.ClusterID,
) (map[object.Timeline]marks.Recorded, error) {
	open := map[object.Timeline]marks.Recorded{}
	first := repo.NextTimeline(past.Catalog, past.Last, id, 0, 0, false) // without quorum, nothing is cut
	for t := first; t.Cut < repo.CutMax; t.Cut++ {
		rec, known, err := o.Repo.Marks().Recorded(ctx, t)
		switch {
		case err != nil && !errors.Is(err, store.Denied):
			return nil, err
		case !known && t != first:
			return open, nil
		case known && rec.Ended == "":
			open[t] = rec
		}
	}
	return open, nil
}

// checkedRevisions returns the revisions whose records are compared with marks.
func (h history) checkedRevisions() (revs []revision.Revision) {
	for _, rec := range slices.AppendSeq(slices.Clone(h.marks), maps.Values(h.open)) {
		if rec.Ended == "" {
			revs = append(revs, rec.Check)
		}
	}
	return revs
}

// continued returns the newest timeline whose recorder was running just before the snapshot, if the snapshot
// contains everything that it noted.
func continued(
	ctx context.Context, f dbfile.History, s *snapshot.Spool, member snapshot.Member,
	marked []marks.Recorded, now time.Time,
) (object.Timeline, bool, error) {
	slices.SortFunc(marked, func(a, b marks.Recorded) int {
		return cmp.Compare(b.Timeline.Cut, a.Timeline.Cut)
	})
	for _, rec := range marked {
		switch alive := now.Add(-recorderAlive); {
		case rec.Timeline.Cluster != member.ClusterID, rec.Ended != "", rec.Time.Before(alive):
			continue // it records something else, or has stopped
		case rec.Highest > s.Revision, rec.RaftTerm > member.RaftTerm, rec.Check <= s.CompactRevision:
			continue // the snapshot may lack what it noted
		}
		sum, err := revisionSum(ctx, f, rec.Check)
		if err != nil || sum == rec.CheckSHA256 {
			return rec.Timeline, err == nil, err
		}
	}
	return object.Timeline{}, false, nil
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
			rec.Ended = lineage.ContinuedAs + line.String()
			_ = o.Repo.Marks().PutRecorded(ctx, rec)
		}
	}
}

// wentBack returns the reason why a snapshot begins timeline t although it may contain everything recorded;
// "" if it does not begin it, or if a recorder did and gave the reason.
func (h history) wentBack(t object.Timeline, rev object.Revision, term uint64) string {
	switch e, ok := h.Catalog.NewestOf(t.Cluster); {
	case !ok || e.Timeline.Cut >= t.Cut:
		return ""
	case rev < e.Revision:
		return fmt.Sprintf("the cluster is at revision %d, backup %s at %d", rev, e.ID, e.Revision)
	case h.Last != nil && term < h.Last.Source.RaftTerm:
		before := h.Last.Source.RaftTerm
		return fmt.Sprintf("the cluster is at raft term %d, backup %s at %d", term, h.Last.ID, before)
	}
	return ""
}

// contradicts returns the reason why a snapshot does not continue a timeline; "" if it may.
func (d descent) contradicts(ctx context.Context, f dbfile.History, s *snapshot.Spool, rec marks.Recorded,
	past history, t object.Timeline,
) (string, error) {
	last := past.Last
	if last != nil && last.Timeline == t {
		if d.resumes && past.lineage.Aside(t) {
			return "the history before the break has returned", nil
		}
		// First, since a recorder that has skipped a compaction may have noted a revision of another history.
		if why, err := d.unlike(ctx, past.lineage, last, s, rec); err != nil || why != "" {
			return why, err
		}
	}
	// Up to the revision of a compaction, events may be missing.
	if rec.Check > s.CompactRevision && rec.Check <= s.Revision {
		sum, err := revisionSum(ctx, f, rec.Check)
		if err != nil || sum == rec.CheckSHA256 {
			return "", err
		}
		return fmt.Sprintf(
			"the snapshot of revision %d and the change log hold different changes at revision %d",
			s.Revision, rec.Check), nil
	}
	if last == nil || last.Timeline != t || last.Database.Revision > s.Revision ||
		last.Database.CompactRevision < s.CompactRevision {
		return "", nil
	}
	hash, err := f.HashKV(ctx, last.Database.Revision, last.Database.CompactRevision)
	if err != nil || hash == last.Database.HashKV {
		return "", err
	}
	return fmt.Sprintf("the snapshot of revision %d and backup %s have different histories up to revision %d",
		s.Revision, last.ID, last.Database.Revision), nil
}

// fellBehind returns the reason if not only a snapshot's member lacks recorded revisions, but its quorum.
func (o *CreateOptions) fellBehind(ctx context.Context, s *snapshot.Spool, rec marks.Recorded) string {
	if s.Revision >= rec.Through {
		return ""
	}
	now, ok := lineage.Ask(ctx, o.Cluster.Look, o.Host)
	if !ok || now.Revision >= rec.Through {
		return ""
	}
	return fmt.Sprintf("the cluster is at revision %d, its change log at %d", now.Revision, rec.Through)
}

// revisionSum returns the hash of a revision's event records, as in a recorder's mark
// (docs/reference/format.md).
func revisionSum(ctx context.Context, f dbfile.History, rev object.Revision) (sum object.SHA256, err error) {
	var records [][]byte // the last change first, as the revision is probably near the end of the file
	err = f.Records(ctx, rev, rev, true, func(r revision.Record) (bool, error) {
		records = append(records, changes.AppendEvent(nil, r))
		return true, nil
	})
	if err != nil {
		return sum, fmt.Errorf("read revision %d of the snapshot: %w", rev, err)
	}
	h := sha256.New()
	for _, r := range slices.Backward(records) {
		_, _ = h.Write(r) // a hash's Write does not fail
	}
	h.Sum(sum[:0])
	return sum, nil
}
