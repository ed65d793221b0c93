package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// uploadMax is what a segment's way to the store may add to the flush interval while nothing fails.
const uploadMax = time.Second

// checkFlushed checks, in a calm, that every revision older than the flush interval has reached the store.
// Those that etcd has compacted may be lost; checkListing sees that they are reported.
func (m *backupModel) checkFlushed() {
	e := m.w.etcd
	for r := max(1, e.compact); r <= e.newest() && time.Since(e.history[r].at) > flush+uploadMax; r++ {
		if !m.everRestorable.has(r) {
			m.w.violated(nothingLost, "revision %d cannot be restored %v after it was acknowledged", r,
				time.Since(e.history[r].at))
			return
		}
	}
}

// checkEnd compares what the product says and restores with the model.
func (m *backupModel) checkEnd(ctx context.Context) {
	m.checkListing(ctx)
	m.checkSignals()
	byID := func(a, b object.Timeline) int { return cmp.Compare(a.Cluster, b.Cluster) }
	for _, t := range slices.SortedFunc(maps.Keys(m.forks), byID) {
		f := m.forks[t]
		err := m.restore(ctx, point.Point{Timeline: t, Revision: f.last}, f.last)
		if err != nil && f.hasBase {
			m.w.violated(nothingLost, "fork %s: %v", t, err)
		}
	}
	var points []object.Revision
	for r := range object.Revision(len(m.restorable)) {
		if m.restorable.has(r) {
			points = append(points, r)
		}
	}
	if len(points) == 0 {
		return // checkFlushed has said so
	}
	newest, some := points[len(points)-1], oneOf(m.w.scheduler, points...)
	if err := errors.Join(m.restore(ctx, point.Point{}, newest),
		m.restore(ctx, point.Point{Revision: some}, some)); err != nil {
		m.w.violated(nothingLost, "%v", err)
	}
}

// checkListing checks that `steward backup list` offers exactly the revisions that can be restored, and names
// the others as gaps, from the beginning of the change log on.
func (m *backupModel) checkListing(ctx context.Context) {
	l, err := backup.List(ctx, backup.ListOptions{Repo: m.w.observer})
	if err != nil {
		m.w.violated(gapsReported, "list: %v", err)
		return
	}
	var offered, gaps revisions
	for _, w := range l.AnyMoment.Windows {
		if !object.IsFork(w.Timeline) {
			offered.add(w.From, w.To)
		}
	}
	for _, g := range l.AnyMoment.Gaps {
		if object.IsFork(g.Timeline) {
			continue
		}
		gaps.add(g.From, g.To)
		m.w.event("model", "gap listed", g.From, g.To)
	}
	logged := m.logged()
	for r := range m.w.etcd.newest() + 1 {
		// Before the first segment, prune has made the holes, except within the window of any moment. There,
		// only the mark shows a gap, and a store that ignores conditions can lose what was added to it.
		inLog := r >= logged.lowest() || m.w.conditions && r >= m.everLogged.lowest() && m.inWindow(r)
		switch can := m.restorable.has(r); {
		case can && (!offered.has(r) || gaps.has(r)):
			m.w.violated(nothingLost, "revision %d is in the store, but not listed as a restore point", r)
		case !can && offered.has(r):
			m.w.violated(gapsReported, "revision %d is listed, but cannot be restored", r)
		case !can && inLog && r > m.restorable.lowest() && int(r) < len(logged) && !gaps.has(r):
			m.w.violated(gapsReported, "revision %d cannot be restored, and no listed gap has it", r)
		default:
			continue
		}
		return
	}
}

// checkSignals checks that a recorder has signalled every revision that the change log skipped and no backup
// has had.
func (m *backupModel) checkSignals() {
	for r := max(m.everLogged.lowest(), m.everRestorable.lowest(), 1); int(r) < len(m.everLogged); r++ {
		if !m.everLogged.has(r) && !m.everRestorable.has(r) && !m.signalled.has(r) {
			m.w.violated(gapsReported, "the change log skips revision %d, and no recorder signalled it", r)
			return
		}
	}
}

// restore rebuilds a restore point, and compares every record with etcd's.
func (m *backupModel) restore(ctx context.Context, p point.Point, rev object.Revision) error {
	path := filepath.Join(m.w.Dir, "restored.db")
	l, err := point.Locate(ctx, m.w.observer, p, point.Options{Identities: m.identities})
	if err == nil {
		_, err = l.Materialise(ctx, point.MaterialiseOptions{Path: path})
	}
	if err == nil {
		compare := func(f *dbfile.File) error { return m.compareFile(ctx, f, rev) }
		err = errors.Join(dbfile.Read(path, compare), os.Remove(path))
	}
	if err != nil {
		return fmt.Errorf("restore revision %d: %w", rev, err)
	}
	m.w.event("model", "restored", rev)
	return nil
}

func (m *backupModel) compareFile(ctx context.Context, f *dbfile.File, rev object.Revision) error {
	got, compact, err := f.Revisions()
	if err != nil || got != rev {
		return errors.Join(fmt.Errorf("the database has revision %d", got), err)
	}
	want := m.w.etcd.recordsAt(rev, compact)
	err = f.Records(ctx, 1, rev, false, func(r revision.Record) (bool, error) {
		if len(want) == 0 || !sameRecord(r, want[0]) {
			return false, fmt.Errorf("revision %d differs from etcd's", r.Revision)
		}
		want = want[1:]
		return true, nil
	})
	if err == nil && len(want) > 0 {
		return fmt.Errorf("revision %d is missing", want[0].Revision)
	}
	return err
}
