package checkup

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
	"etcd-steward/backup/timeline"
)

const (
	// dropWindow is how long before the point's own snapshot the search begins, at least.
	dropWindow = 12 * time.Hour
	// fewKeys can halve by chance.
	fewKeys = 10
	// dropPatience bounds what is read only for the search: somebody is waiting to restore a cluster.
	dropPatience = 10 * time.Second
)

// KeyCount is how many keys a revision has.
type KeyCount struct {
	Revision object.Revision
	Keys     int64
}

// KeyDrop is a loss of more than half of the keys.
type KeyDrop struct {
	// Before is the last revision that is known to have had them.
	Before KeyCount
	Left   int64
}

// FindKeyDrop returns the drop before a point; nil if there is none. Where changes are missing, the counts of
// snapshots stand in. The error is why a drop may have been missed.
func FindKeyDrop(ctx context.Context, at *point.Located, o backup.ViewOptions) (*KeyDrop, error) {
	inv, err := timeline.TakeInventory(ctx, o.Repo)
	if err != nil {
		return nil, err
	}
	o.Repo = inv.Repo
	if err := at.Settle(ctx); err != nil {
		return nil, err
	}
	s := dropSearch{at: at, view: o}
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

// A keyPeak is the highest count of some revisions, and the last of them that comes near it.
type keyPeak struct {
	keys int64
	last KeyCount
}

// nearly allows for keys that come and go all the time, such as events.
func nearly(n, most int64) bool { return 100*n >= 99*most }

type dropSearch struct {
	at   *point.Located
	view backup.ViewOptions
	// log has the segments from the oldest of the snapshots to the point, in order.
	log []object.Segment
}

// snapshots returns the counts of the readable snapshots in the window, and of one before it, oldest first.
func (s *dropSearch) snapshots(ctx context.Context, c *repo.Catalog) (all []KeyCount) {
	own := s.at.Snapshot
	if own.Database.Revision <= s.at.Revision {
		all = append(all, KeyCount{own.Database.Revision, own.Database.Keys})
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
			all = append(all, KeyCount{e.Revision, m.Database.Keys})
		}
		if own.ID.Time().Sub(e.Time()) > dropWindow {
			break
		}
	}
	slices.Reverse(all)
	return all
}

// findDrop counts from each snapshot to the next, and from the last one to the point. It begins with the
// newest changes.
func (s *dropSearch) findDrop(ctx context.Context, snapshots []KeyCount) (_ *KeyDrop, doubt error) {
	bounded, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	var counts []KeyCount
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
	d := KeyDropAmong(counts)
	if d == nil {
		return nil, doubt
	}
	return cmp.Or(KeyDropAmong(slices.Concat(s.countIntoDrop(ctx, d.Before, counts), counts)), d), nil
}

// countIntoDrop returns the count of each revision between the last high count and the first low one. The
// names of segments have only the count of their last revision.
func (s *dropSearch) countIntoDrop(ctx context.Context, high KeyCount, counts []KeyCount) []KeyCount {
	ctx, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	low := slices.IndexFunc(counts,
		func(c KeyCount) bool { return c.Revision >= high.Revision && !nearly(c.Keys, high.Keys) })
	if low < 0 {
		return nil
	}
	exact, _ := s.countEvents(ctx, high, counts[low].Revision-1) // without them, high is a little early
	return exact
}
