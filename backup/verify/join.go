package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/term"
)

// The causes of findings whose objects are intact.
const (
	// CauseTwoHistories means that etcd was set back or replaced within a timeline.
	CauseTwoHistories = "two histories"
	// CauseLostKeys means that a snapshot has fewer keys than the change log leads to.
	CauseLostKeys = "lost keys"
)

// checkJoin seeks the evidence of two histories for which a restore would refuse to continue a snapshot.
func (o *Options) checkJoin(ctx context.Context, m *object.Manifest, path string, v *Verdict) {
	if o.catalog == nil {
		return
	}
	segs := object.OnTimeline(o.catalog.Segments, m.Timeline)
	superseded := slices.ContainsFunc(o.catalog.Backups(),
		func(e repo.Entry) bool { return e.Timeline == m.Timeline && e.ID > m.ID })
	err := dbfile.Read(path, func(f *dbfile.File) error {
		err := point.CompareLog(ctx, o.Repo, m, f, segs, o.Identities)
		if err != nil || superseded { // the whole log would be read twice
			return err
		}
		return o.followLog(ctx, m, f, segs)
	})
	v.mixed, _ = errors.AsType[*timeline.ContradictionError](err)
	if v.mixed == nil {
		v.notJoined = err
	}
}

// followLog reads the last point that a snapshot leads to, without keeping a key.
func (o *Options) followLog(ctx context.Context, m *object.Manifest, f *dbfile.File,
	segs []object.Segment,
) error {
	base := m.Database.Revision
	segs, err := repo.Unfold(ctx, o.Repo, segs, func(s object.Segment) bool { return s.Holds(base) })
	if err != nil {
		return err
	}
	segs, _ = changelog.PreferOldest(segs)
	last := changelog.Reach(segs)(base)
	if last == base {
		return nil
	}
	segs = slices.DeleteFunc(segs, func(s object.Segment) bool { return s.Last <= base })
	p := query.Point{File: f, Segments: rebuild.FromRepo(o.Repo, segs, o.Identities), Revision: last}
	for _, err := range query.Get(ctx, p, query.Range{}) {
		return err
	}
	return nil
}

// reportJoins adds the results of checkJoin. Other findings explain why a log could not be compared.
func (l *logCheck) reportJoins() {
	for _, v := range l.backups {
		if v.mixed != nil {
			l.reportMixed(v.ID, v.Revision, v.mixed)
		} else if v.notJoined != nil && len(l.verdict.Findings) == 0 && l.verdict.Level != coord.LevelBytes {
			l.notef("not compared with backup %s: %v", v.ID, v.notJoined)
		}
	}
}

// reportMixed reports the revisions that cannot be restored from a backup. If the contradiction lies within
// the backup, that is no base from then on.
func (l *logCheck) reportMixed(id object.SnapshotID, base object.Revision,
	found *timeline.ContradictionError,
) {
	first := max(base, found.Revision)
	last := max(first, min(l.nextSnapshot(base)-1, l.verdict.Last))
	if found.Revision <= base {
		l.bad[string(id)] = true
	}
	l.reportHistories(ChangesFinding{
		First: first, Last: last, Cause: CauseTwoHistories, level: coord.LevelRebuilt,
		Problem: fmt.Sprintf("the change log does not continue backup %s: %v", id, found),
	})
}

// reportHistories replaces the findings of two histories that begin within f, which have the same cause.
func (l *logCheck) reportHistories(f ChangesFinding) {
	var others []ChangesFinding
	for _, old := range l.verdict.Findings {
		if old.Cause == CauseTwoHistories && f.First <= old.First && old.First <= f.Last {
			f.Last = max(f.Last, old.Last)
		} else {
			others = append(others, old)
		}
	}
	l.verdict.Findings = others
	l.report(f)
}

// explainHash returns the finding for a rebuilt file with another hash than the target's. Every object has
// passed its checksums, so neither side is known to be wrong.
func (r *roll) explainHash(ctx context.Context, t target, got uint32) (ChangesFinding, error) {
	found := ChangesFinding{
		First: r.good + 1, Last: t.Revision, Cause: CauseTwoHistories, level: coord.LevelRebuilt,
		Problem: fmt.Sprintf(
			"two histories after revision %d: rebuilt from backup %s, revision %d compacted at %d has HashKV %08x, %s %08x",
			r.good, r.base.ID, t.Revision, t.CompactRevision, got, t.from, t.Hash),
	}
	i := slices.IndexFunc(r.check.snaps, func(s changelog.Snapshot) bool { return s.Revision >= t.Revision })
	if i < 0 || r.check.snaps[i].Revision > r.at {
		return found, nil
	}
	later, rebuilt := r.check.manifests[r.check.snaps[i].ID], int64(0)
	err := dbfile.Read(r.path, func(f *dbfile.File) error {
		return f.Current(ctx, later.Database.Revision, func([]byte, revision.Record) error {
			rebuilt++
			return nil
		})
	})
	if db := later.Database; db.Keys < rebuilt {
		found.Cause = CauseLostKeys
		found.Problem = fmt.Sprintf(
			"two histories: etcd has lost keys without deletions: backup %s has %s at revision %d, but backup %s and the change log lead to %d",
			later.ID, term.Counted(int(db.Keys), "key", "keys"), db.Revision, r.base.ID, rebuilt)
	}
	return found, err
}
