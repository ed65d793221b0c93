// Package keydrop finds out whether a restore point has lost most of the keys of the hours before it, as
// after a mistaken deletion. It reads the counts in manifests and in the names of segments, or asks a member.
// It downloads few segments, and no snapshot.
package keydrop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/backup/inventory"
)

const (
	// window is how long before the point's own snapshot the search begins, at least.
	window = 12 * time.Hour
	// fewKeys can halve by chance.
	fewKeys = 10
	// patience bounds what is read only for the search: somebody is waiting to restore a cluster.
	patience = 10 * time.Second
)

// Count is how many keys a revision has.
type Count struct {
	Revision object.Revision
	Keys     int64
}

// Drop is a loss of more than half of the keys.
type Drop struct {
	// Before is the last revision that is known to have had them.
	Before Count
	Left   int64
}

// Find returns the drop before a point; nil if there is none. Where changes are missing, the counts of
// snapshots stand in. The error is why a drop may have been missed.
func Find(ctx context.Context, at *point.Located, o backup.ViewOptions) (*Drop, error) {
	inv, err := inventory.Take(ctx, o.Repo)
	if err != nil {
		return nil, err
	}
	o.Repo = inv.Repo
	if err := at.Settle(ctx); err != nil {
		return nil, err
	}
	s := search{at: at, view: o}
	snapshots := s.snapshots(ctx, inv.Catalog)
	if len(snapshots) == 0 {
		return nil, errors.New("no backup is that old")
	}
	unlisted := s.listLog(ctx, inv.Catalog, snapshots[0].Revision)
	d, err := s.findDrop(ctx, snapshots)
	if d != nil && s.removeForged() {
		d, err = s.findDrop(ctx, snapshots)
	}
	if d != nil {
		return d, nil
	}
	return nil, cmp.Or(err, unlisted)
}

// A peak is the highest count of some revisions, and the last of them that comes near it.
type peak struct {
	keys int64
	last Count
}

// nearly allows for keys that come and go all the time, such as events.
func nearly(n, most int64) bool { return 100*n >= 99*most }

type search struct {
	at   *point.Located
	view backup.ViewOptions
	// log has the segments from the oldest of the snapshots to the point, in order.
	log []object.Segment
}

// snapshots returns the counts of the readable snapshots in the window, and of one before it, oldest first.
func (s *search) snapshots(ctx context.Context, c *repo.Catalog) (all []Count) {
	own := s.at.Snapshot
	if own.Database.Revision <= s.at.Revision {
		all = append(all, Count{own.Database.Revision, own.Database.Keys})
	}
	backups := c.Backups()
	slices.SortStableFunc(backups, func(a, b repo.Entry) int { return cmp.Compare(a.Revision, b.Revision) })
	for _, e := range slices.Backward(backups) {
		// A later snapshot may have lost keys that the point's own one has.
		later := e.ID >= own.ID && e.Revision >= own.Database.Revision
		if e.Timeline != s.at.Timeline || e.Revision > min(s.at.Revision, own.Database.Revision) || later {
			continue
		}
		if m, err := s.view.Repo.Manifest(ctx, e); err == nil {
			all = append(all, Count{e.Revision, m.Database.Keys})
		}
		if own.ID.Time().Sub(e.Time()) > window {
			break
		}
	}
	slices.Reverse(all)
	return all
}

// findDrop counts from each snapshot to the next, and from the last one to the point. It begins with the
// newest changes.
func (s *search) findDrop(ctx context.Context, snapshots []Count) (_ *Drop, doubt error) {
	bounded, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var counts []Count
	to, tail := s.at.Revision, s.tailStart()
	for i, from := range slices.Backward(snapshots) {
		isLast, within := i == len(snapshots)-1, bounded
		if isLast && len(s.at.Segments) > 0 { // the restore needs these segments anyway
			within = ctx
		}
		found, err := s.countUpTo(within, from, to, tail)
		if isLast || errors.Is(err, context.DeadlineExceeded) {
			doubt = cmp.Or(doubt, err)
		}
		counts, to = append(found, counts...), from.Revision
	}
	d := Among(counts)
	if d == nil {
		return nil, doubt
	}
	return cmp.Or(Among(slices.Concat(s.countIntoDrop(ctx, d.Before, counts), counts)), d), nil
}

// countIntoDrop returns the count of each revision between the last high count and the first low one. The
// names of segments have only the count of their last revision.
func (s *search) countIntoDrop(ctx context.Context, high Count, counts []Count) []Count {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	low := slices.IndexFunc(counts,
		func(c Count) bool { return c.Revision >= high.Revision && !nearly(c.Keys, high.Keys) })
	if low < 0 {
		return nil
	}
	exact, _ := s.countEvents(ctx, high, counts[low].Revision-1) // without them, high is a little early
	return exact
}
