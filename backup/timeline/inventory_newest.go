package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ErrNoBackup is returned for a repository without backups.
var ErrNoBackup = errors.New("no backup found")

// Backup is a listed backup, with either its manifest or the reason why it cannot be used.
type Backup struct {
	Entry    repo.Entry
	Manifest *object.Manifest
	// Problem is damage, or trust.ErrUntrusted.
	Problem error
}

// Untrusted reports whether the backup is refused because of its signature.
func (b Backup) Untrusted() bool { return errors.Is(b.Problem, trust.ErrUntrusted) }

// backupReaders lets the backups of the default retention be read at once.
const backupReaders = 64

// Read reads the manifests of entries. Its error is about the store, not about one of them.
func (inv *Inventory) Read(ctx context.Context, entries ...repo.Entry) ([]Backup, error) {
	all := make([]Backup, len(entries))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(backupReaders)
	for i, e := range entries {
		g.Go(func() error {
			m, err := inv.Repo.Manifest(ctx, e)
			all[i] = Backup{Entry: e, Manifest: m, Problem: err}
			if _, about := damage.Of(ctx, err); about || all[i].Untrusted() {
				return nil
			}
			return err
		})
	}
	return all, g.Wait()
}

// Default returns the backup that "newest" means: the one that reaches furthest in the default history.
//
// It passes over backups whose signers are ruled out. It does not pass over damage, or over a signer who is
// merely unknown, since that may be the best backup there is. The result then has a Problem.
func (inv *Inventory) Default(ctx context.Context) (Backup, error) {
	if err := cmp.Or(inv.Repo.Trust().Newer(), inv.History.Newer()); err != nil {
		return Backup{}, err
	}
	main, known := inv.History.Default()
	rest := inv.Catalog.Backups()
	if !known || len(inv.On(main)) == 0 {
		return inv.newestAmong(ctx, rest)
	}
	rest = slices.DeleteFunc(rest, func(e repo.Entry) bool { return inv.History.Aside(e.Timeline) })
	for {
		b, err := inv.newestAmong(ctx, rest)
		// The history has not judged what it could not read or believe, so that may be newer.
		if err != nil || b.Entry.Timeline == main || b.Problem != nil ||
			!inv.History.Hears(b.Manifest.Signed) {
			return b, err
		}
		rest = slices.DeleteFunc(rest, func(e repo.Entry) bool { return e.Timeline == b.Entry.Timeline })
	}
}

// Newest is Default within one timeline, unless that is zero.
func (inv *Inventory) Newest(ctx context.Context, t object.Timeline) (Backup, error) {
	if t == (object.Timeline{}) {
		return inv.Default(ctx)
	}
	return inv.newestAmong(ctx, inv.On(t))
}

// On returns the complete backups of a timeline, or all for the zero one, oldest first.
func (inv *Inventory) On(t object.Timeline) []repo.Entry {
	return slices.DeleteFunc(inv.Catalog.Backups(),
		func(e repo.Entry) bool { return e.Timeline != t && t != object.Timeline{} })
}

// newestAmong reads one manifest, and the others only if that one is not trusted.
func (inv *Inventory) newestAmong(ctx context.Context, entries []repo.Entry) (Backup, error) {
	e, ok := (&repo.Catalog{Entries: entries}).Newest()
	if !ok {
		return Backup{}, fail.New(fail.Wanting, fmt.Errorf("%w in %s", ErrNoBackup, inv.Repo.Store()),
			hint.F("{steward backup create}"))
	}
	all, err := inv.Read(ctx, e)
	newest := all[0]
	if !newest.Untrusted() {
		return newest, err
	}
	all, err = inv.Read(ctx, entries...)
	trusted, some := furthest(all, Backup.Untrusted)
	if err != nil || !some {
		return newest, err
	}
	b, _ := furthest(all, func(b Backup) bool { return inv.Repo.Trust().PassOverError(b.Problem) })
	if v, ok := trust.VerdictOf(newest.Problem); ok && b.Entry.ID != e.ID {
		inv.Repo.Documents().Ignore(e.Manifest.Key, v)
	}
	if b.Untrusted() {
		b.Problem = fail.Refused(b.Problem,
			hint.F("the newest trusted backup is %s: --timeline %s --to-revision %d; %s", trusted.Entry.ID,
				trusted.Entry.Timeline, trusted.Entry.Revision, fail.AdviceOf(b.Problem)))
	}
	return b, nil
}

// furthest is repo.Catalog.Newest without some backups.
func furthest(all []Backup, omit func(Backup) bool) (Backup, bool) {
	var c repo.Catalog
	byID := map[object.SnapshotID]Backup{}
	for _, b := range all {
		if !omit(b) {
			c.Entries, byID[b.Entry.ID] = append(c.Entries, b.Entry), b
		}
	}
	e, ok := c.Newest()
	return byID[e.ID], ok
}

// PerTimeline returns the newest usable backup of each timeline: first that of the default history, then the
// others, the latest first. If there is none, the error is that of Default.
func (inv *Inventory) PerTimeline(ctx context.Context) (found []*object.Manifest, _ error) {
	main, err := inv.Default(ctx)
	if err != nil {
		return nil, err
	}
	all, err := inv.Read(ctx, inv.Catalog.Backups()...)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(b Backup) bool { return b.Problem != nil })
	if len(all) == 0 {
		return nil, main.Problem
	}
	for t := main.Entry.Timeline; len(all) > 0; t = (object.Timeline{}) {
		t = cmp.Or(t, all[len(all)-1].Entry.Timeline)
		if b, ok := furthest(all, func(b Backup) bool { return b.Entry.Timeline != t }); ok {
			found = append(found, b.Manifest)
		}
		all = slices.DeleteFunc(all, func(b Backup) bool { return b.Entry.Timeline == t })
	}
	return found, nil
}

// ShowsFreshness reports whether a backup's age says how well the cluster is protected. That of a dismissed
// history does not, nor that of an imported file which is not the default. While a break is open, both sides
// count: the break has its own finding.
func ShowsFreshness(h *History, m *object.Manifest) bool {
	return !h.Aside(m.Timeline) || len(h.Open()) > 0 && !h.Imported(m.ID)
}
