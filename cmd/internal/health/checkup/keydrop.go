package checkup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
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

// isDrop reports whether most of the keys are gone.
func isDrop(most, left int64) bool { return most >= fewKeys && 2*left < most }

// KeyDropAmong returns the drop that some counts of one history end with; nil if there is none.
func KeyDropAmong(counts []KeyCount) *KeyDrop {
	byRevision := func(a, b KeyCount) int { return cmp.Compare(a.Revision, b.Revision) }
	var most keyPeak
	var left int64
	for _, c := range slices.Compact(slices.SortedStableFunc(slices.Values(counts), byRevision)) {
		if most.keys = max(most.keys, c.Keys); c.Keys >= left && nearly(c.Keys, most.keys) {
			most.last = c
		}
		left = c.Keys
	}
	if !isDrop(most.keys, left) {
		return nil
	}
	return &KeyDrop{Before: most.last, Left: left}
}

// A KeyCounter is a running etcd. Counting its keys needs no identity, and reveals no values.
type KeyCounter struct {
	Compacted, Revision object.Revision
	// Count returns the number of keys at a revision; false if the member does not answer.
	Count func(object.Revision) (int64, bool)
}

// Search is KeyDropAmong with the member's counts since the first known one. It counts at a logarithmic
// number of revisions, so it can miss keys that existed only briefly.
func (m KeyCounter) Search(known []KeyCount) *KeyDrop {
	counts, first := slices.Clone(known), m.Revision
	for _, c := range known {
		first = min(first, max(c.Revision, m.Compacted))
	}
	var top KeyCount
	climb := func(rev object.Revision) {
		if rev < first || rev > m.Revision {
			return
		}
		n, ok := m.Count(rev)
		if !ok {
			return
		}
		counts = append(counts, KeyCount{rev, n})
		if n > top.Keys || n == top.Keys && rev > top.Revision {
			top = KeyCount{rev, n}
		}
	}
	// Look back in growing steps, then close in on the last peak from both sides.
	step := object.Revision(1)
	for ; step <= m.Revision-first; step *= 2 {
		climb(m.Revision - step + 1)
	}
	climb(first)
	if KeyDropAmong(counts) == nil {
		return nil
	}
	for ; step > 0; step /= 2 {
		from := top.Revision
		climb(from + step)
		climb(from - step)
	}
	return KeyDropAmong(counts)
}

const (
	// dropShown is how long a drop is reported after the first snapshot without the keys.
	dropShown = 24 * time.Hour
	// A member's writes wait while it counts its keys. So it counts only in a tiny database, or to locate a
	// drop from at most countedMax keys.
	tinyDatabase = 4 << 20
	countedMax   = 100_000
	countLimit   = time.Second // for all counts together
)

// readDrop compares the numbers of keys in the recent snapshots of the newest backup's timeline.
func (r reader) readDrop() {
	if r.Newest == nil {
		return
	}
	for _, row := range r.Listing.Backups {
		if row.Timeline != r.Newest.Timeline || !row.Good() || !r.repo.Trust().Decides(row.Signed) {
			continue
		}
		r.counts = append(r.counts, KeyCount{Revision: row.Revision, Keys: row.Keys})
		if r.Backup.Read.Sub(row.Time) > dropShown {
			break
		}
	}
	r.setDrop(KeyDropAmong(r.counts))
}

// countLive finds a drop since the last snapshot, and its exact revision while a member still has that.
func (f *Facts) countLive(ctx context.Context, a probe.Access, v *probe.View) {
	member := f.memberToCount(v)
	if member == nil {
		return
	}
	now := KeyCount{Revision: object.Revision(member.Revision), Keys: member.Metrics.Keys}
	d := KeyDropAmong(append([]KeyCount{now}, f.counts...))
	if now.Keys > 0 { // a missing metric is 0, too
		f.setDrop(d)
	}
	if member.DBInUse > tinyDatabase && (d == nil || d.Before.Keys > countedMax) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, countLimit)
	defer cancel()
	conn, err := probe.Dial(ctx, a, v, member.MemberID)
	if err != nil {
		return // the other counts stand
	}
	defer func() { _ = conn.Close() }()
	live := KeyCounter{Compacted: object.Revision(member.Metrics.Compacted), Revision: now.Revision}
	answered := false
	live.Count = func(rev object.Revision) (int64, bool) {
		all, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{
			Key: []byte{0}, RangeEnd: []byte{0}, Revision: int64(rev), CountOnly: true, Serializable: true,
		})
		answered = answered || err == nil
		return all.GetCount(), err == nil
	}
	d = live.Search(f.counts)
	if answered {
		f.setDrop(d)
	}
}

// memberToCount prefers a follower. It returns nil unless a member continues the newest backup.
func (f *Facts) memberToCount(v *probe.View) (chosen *probe.Answer) {
	if v == nil || f.Newest == nil || len(f.Backup.Breaks) > 0 {
		return nil
	}
	for _, a := range v.Answering() {
		ours := a.Quorum && object.ClusterID(a.ClusterID) == f.Newest.Timeline.Cluster
		if ours && a.Metrics != nil && (chosen == nil || a.MemberID != a.Leader) {
			chosen = a
		}
	}
	return chosen
}

func (f *Facts) setDrop(d *KeyDrop) {
	f.Backup.Drop = nil
	if d != nil {
		f.Backup.Drop = &health.KeyDrop{
			Timeline: f.Newest.Timeline.String(), Revision: int64(d.Before.Revision),
			Keys: d.Before.Keys, Left: d.Left,
		}
	}
}
