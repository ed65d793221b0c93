package point

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// joinSegments is how many segments are compared with a snapshot at most.
const joinSegments = 16

// CompareLog compares a snapshot's db file with the segments of its timeline that lead up to its revision. If
// they differ, the error is a damage.ErrContradiction, and later segments do not continue the snapshot.
//
// It reads the segment with that revision, and those before it that were recorded after the snapshot. Older
// ones may be of a history that had ended by then, which does no harm. Unreadable ones are no evidence.
func CompareLog(ctx context.Context, r *repo.Repo, m *object.Manifest, f *dbfile.File,
	segs []object.Segment, ids []age.Identity,
) error {
	base := m.Database.Revision
	leadsUp := func(s object.Segment) bool { return s.First <= base && (s.Last >= base || s.ID > m.ID) }
	segs, err := repo.TryUnfold(ctx, r, lastOf(segs, leadsUp), func(s object.Segment) bool {
		return s.Last+joinSegments > base
	})
	if err != nil {
		return err
	}
	segs, _ = splitFolds(segs)
	for _, s := range slices.Backward(lastOf(segs, leadsUp)) {
		var shared timeline.Overlap
		o := rebuild.StreamOptions{After: s.First - 1, Last: min(s.Last, base), Segments: []rebuild.Segment{{
			Segment: s,
			Open: func(ctx context.Context) (*changelog.Segment, error) {
				return reader{r, ids}.openSegment(ctx, s)
			},
		}}}
		problem, err := segmentProblem(ctx, rebuild.Stream(ctx, o, func(rec *changelog.Record) error {
			if rec.Kind == changelog.KindEvent {
				shared.Add(rec.Event)
			}
			return nil
		}))
		// The other masters of a plan can read only the objects that they apply. The first one has compared.
		if problem != nil || errors.Is(err, store.Denied) {
			continue
		}
		if err == nil {
			err = shared.Compare(ctx, f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lastOf returns the last joinSegments of the wanted segments. Where they overlap, the first stored counts.
func lastOf(segs []object.Segment, wanted func(object.Segment) bool) (out []object.Segment) {
	for _, s := range segs {
		if wanted(s) {
			out = append(out, s)
		}
	}
	out, _ = changelog.PreferOldest(out)
	return out[max(0, len(out)-joinSegments):]
}

// CheckJoin is CompareLog for a point that applies segments to its snapshot, whose db file is f. It may add
// a note. Forward, Advance and Resume call it too; it works once.
func (l *Located) CheckJoin(ctx context.Context, f *dbfile.File) error {
	if l.joined || len(l.Segments) == 0 {
		return nil
	}
	if err := CompareLog(ctx, l.repo, l.Snapshot, f, l.segments, l.identities); err != nil {
		return l.Explain(ctx, err)
	}
	l.joined = true
	l.noteRefuted(ctx)
	return nil
}

func (l *Located) checkJoinAt(ctx context.Context, path string) error {
	return dbfile.Read(path, func(f *dbfile.File) error { return l.CheckJoin(ctx, f) })
}

// noteRefuted warns if a verification has found that the log does not lead to a later snapshot. That does not
// tell where the histories part, so the point may well be sound.
func (l *Located) noteRefuted(ctx context.Context) {
	later := l.otherSnapshots(func(s changelog.Snapshot) bool { return s.Revision > l.Revision })
	if len(later) == 0 {
		return
	}
	checks, err := l.repo.Marks().VerifiedRanges(ctx, l.Timeline)
	if err != nil {
		l.Notes = append(l.Notes, fmt.Sprintf(
			"whether a verification has found two histories around revision %d is unknown: %v", l.Revision, err))
	}
	for _, c := range checks {
		if !c.OK && c.Level == coord.LevelRebuilt && c.First <= l.Revision && l.Revision <= c.Last {
			l.Notes = append(l.Notes, fmt.Sprintf(
				"REVISION %d MAY MIX TWO HISTORIES: revisions %d to %d have failed a verification; %s",
				l.Revision, c.First, c.Last, l.soundPoints(later)))
			return
		}
	}
}

// Explain is WantingSegment for an error from reading the point. After evidence of two histories, its hint
// names points that do not join them.
func (l *Located) Explain(ctx context.Context, err error) error {
	found, mixed := errors.AsType[*timeline.ContradictionError](err)
	if !mixed {
		return WantingSegment(ctx, err)
	}
	// Only a contradiction within the snapshot can be avoided with an earlier one.
	others := l.otherSnapshots(func(s changelog.Snapshot) bool {
		return s.Revision > l.Revision ||
			found.Revision <= l.Snapshot.Database.Revision && s.Revision < found.Revision
	})
	return fail.New(fail.Wanting,
		fmt.Errorf("backup %s and the change log give a state that etcd never had: %w", l.Snapshot.ID, err),
		hint.F("%s; if etcd runs with the right data: {steward backup create}", l.soundPoints(others)))
}

func (l *Located) otherSnapshots(wanted func(changelog.Snapshot) bool) []changelog.Snapshot {
	return slices.DeleteFunc(slices.Clone(l.snaps),
		func(s changelog.Snapshot) bool { return s.Timeline != l.Timeline || !wanted(s) })
}

// soundPoints returns the flags for the point's snapshot alone, and for its revision from another snapshot.
func (l *Located) soundPoints(others []changelog.Snapshot) string {
	alone := fmt.Sprintf("a restore with --id %s gives the backup alone, at revision %d",
		l.Snapshot.ID, l.Snapshot.Database.Revision)
	for _, segs := range [][]object.Segment{nil, l.segments} { // a snapshot's own history is never mixed
		p, err := changelog.Cover(others, segs, l.Timeline, l.Revision)
		if err == nil {
			return fmt.Sprintf("%s; one with --id %s --to-revision %d does without it", alone, p.Snapshot.ID, l.Revision)
		}
	}
	return alone
}
