package verify

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/term"
)

// findHoles reports revisions that are missing from the segments, except for reported gaps, revisions in a
// snapshot's own history, and those before the first segment.
func (l *logCheck) findHoles(ctx context.Context) error {
	rec, _, err := l.o.Repo.Marks().Recorded(ctx, l.timeline)
	if err != nil {
		return err
	}
	if l.o.Repo.Documents().Withheld(coord.RecordedKey(l.timeline)) != nil { // it may explain every hole
		l.notef("not checked for missing revisions: the recorder's mark is unreadable")
		return nil //nolint:nilerr // the report lists it as unreadable
	}
	runs := RunsOf(l.all)
	last := runs[len(runs)-1].last
	var holes []span
	for i, run := range runs[1:] {
		holes = append(holes, span{runs[i].last + 1, run.first - 1})
	}
	if newest := l.newestStored(ctx, last, rec.Through); newest < rec.Through {
		holes = append(holes, span{newest + 1, rec.Through})
	}
	explained := rec.Gaps
	if slices.ContainsFunc(holes, func(h span) bool { return len(l.unexplained(h, explained)) > 0 }) {
		explained = slices.Concat(l.prunedMeanwhile(ctx), l.prunedAfterDoubts(ctx, runs), explained)
	}
	for _, hole := range holes {
		if l.o.named() && !l.wanted(hole.first, hole.last) {
			continue
		}
		for _, h := range l.unexplained(hole, explained) {
			l.report(ChangesFinding{
				First: h.first, Last: h.last,
				Problem: fmt.Sprintf(
					"revisions %d to %d are in no segment, and no recorder has reported a gap", h.first,
					h.last),
			})
		}
	}
	for _, g := range rec.Gaps {
		if l.wanted(g.From, g.To) {
			l.notef("gap: revisions %d to %d were not recorded: %s", g.From, g.To, g.Reason)
		}
	}
	if n := repo.CountSegments(changelog.Orphans(l.snaps, l.all)...); n > 0 {
		l.notef("%s nowhere: no backup directly before", term.Counted(n, "segment leads", "segments lead"))
	}
	return nil
}

// prunedMeanwhile returns the revisions that a prune is removing, or has removed since the listing. It
// removes many segments at once, so a listing beside it has holes. What cannot be read explains nothing.
func (l *logCheck) prunedMeanwhile(ctx context.Context) (gone []coord.RecordedGap) {
	if len(l.snaps) == 0 {
		return nil
	}
	var through object.Revision
	// The plans come first: one may finish before the second listing.
	open, _ := retention.PrunePlansOf(l.o.Repo).Unfinished(ctx)
	for _, p := range open {
		for _, rm := range p.Segments {
			for _, key := range rm.Keys {
				if s, err := object.ParseSegmentKey(key); err == nil && s.Timeline == l.timeline {
					through = max(through, s.Last)
				}
			}
		}
	}
	if again, err := repo.BackupCatalog(ctx, l.o.Repo); err == nil {
		left := again.SegmentsOf(l.timeline)
		if len(left) == 0 {
			through = endless
		} else {
			through = max(through, left[0].First-1)
		}
	}
	// No plan excuses a hole after the newest backup.
	return []coord.RecordedGap{{From: 1, To: min(through, l.snaps[len(l.snaps)-1].Revision)}}
}

// prunedAfterDoubts returns the revisions between the runs that retention keeps for doubts, and the log
// proper. Like those before the first segment, they are pruned up to a backup, and never beyond it.
func (l *logCheck) prunedAfterDoubts(ctx context.Context, runs Runs) (gone []coord.RecordedGap) {
	doubts, _ := timeline.ReadDoubts(ctx, l.o.Repo, l.timeline) // what cannot be read explains nothing
	for i, run := range runs {
		endsInRun := func(d timeline.Doubt) bool { return run.meets(d.Revision, d.Revision) }
		if !slices.ContainsFunc(doubts, endsInRun) {
			break
		}
		next := span{endless, endless}
		if i+1 < len(runs) {
			next = runs[i+1]
		}
		for _, s := range l.snaps {
			if run.last < s.Revision && s.Revision <= next.last {
				gone = append(gone, coord.RecordedGap{From: run.last + 1, To: min(s.Revision, next.first-1)})
			}
		}
	}
	return gone
}

// newestStored returns the newest revision in a segment or a snapshot. The recorder's mark may be newer than
// the listing, so the repository is listed again before a revision is reported as missing.
func (l *logCheck) newestStored(ctx context.Context, last, through object.Revision) object.Revision {
	for _, s := range l.snaps {
		last = max(last, s.Revision)
	}
	if last >= through {
		return last
	}
	again, err := repo.BackupCatalog(ctx, l.o.Repo)
	if err != nil {
		return through
	}
	for _, s := range again.SegmentsOf(l.timeline) {
		last = max(last, s.Last)
	}
	for _, e := range again.Backups() {
		if e.Timeline == l.timeline {
			last = max(last, e.Revision)
		}
	}
	return last
}

// unexplained returns a hole without the reported gaps and the revisions in snapshots.
func (l *logCheck) unexplained(hole span, reported []coord.RecordedGap) []span {
	left := []span{hole}
	cut := func(first, last object.Revision) {
		var next []span
		for _, s := range left {
			if !s.meets(first, last) {
				next = append(next, s)
				continue
			}
			if s.first < first {
				next = append(next, span{s.first, first - 1})
			}
			if s.last > last {
				next = append(next, span{last + 1, s.last})
			}
		}
		left = next
	}
	for _, g := range reported {
		cut(g.From, g.To)
	}
	for _, s := range l.snaps {
		cut(max(s.Compact, 1), s.Revision)
	}
	return left
}

// holesAlone returns a verdict if a log that has no new segment to read lacks revisions.
func (l *logCheck) holesAlone(ctx context.Context) ([]ChangesVerdict, error) {
	if len(l.want) == 0 || l.o.named() {
		return nil, nil
	}
	err := l.findHoles(ctx)
	if err == nil {
		err = l.excuseAccepted(ctx)
	}
	v := l.verdict
	if err != nil || len(v.Findings) == 0 {
		return nil, err
	}
	v.First = v.Findings[0].First
	v.Last = v.Findings[len(v.Findings)-1].Last
	v.Result = v.result()
	return []ChangesVerdict{v}, nil
}

// excuseAccepted turns the findings that a person has accepted into notes.
func (l *logCheck) excuseAccepted(ctx context.Context) error {
	if len(l.verdict.Findings) == 0 {
		return nil
	}
	losses, err := timeline.ReadLosses(ctx, l.o.Repo, l.timeline)
	var open []ChangesFinding
	for _, f := range l.verdict.Findings {
		i := slices.IndexFunc(losses, func(loss timeline.Loss) bool {
			return loss.First <= f.First && f.Last <= loss.Last
		})
		if i < 0 || f.Unreadable {
			open = append(open, f)
			continue
		}
		l.notef("revisions %d to %d are lost, as accepted on %s at %s", f.First, f.Last, losses[i].Host,
			term.Time(losses[i].At))
	}
	l.verdict.Findings = open
	return err
}
