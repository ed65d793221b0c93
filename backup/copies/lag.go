package copies

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// Lag is what awaits copying.
type Lag struct {
	// Waiting counts the backups and segments.
	Waiting int
	// Since is when the first store received the oldest of them; zero if there is none.
	Since time.Time
}

// At returns how long the oldest object has waited at a time.
func (l Lag) At(now time.Time) time.Duration {
	if l.Waiting == 0 {
		return 0
	}
	return max(0, now.Sub(l.Since))
}

// countedMax is how many waiting segments of each timeline a Gauge counts. The lag
// depends only on the oldest.
const countedMax = shortPage - 1

// Backlog is what awaits copying: the objects of which the copy has no later one of the same kind. Earlier
// ones were pruned there, or are damaged, which the copy job reports. Forged ones do not count.
type Backlog struct {
	Waiting int
	// Since is when the first store received the oldest of them.
	Since time.Time
}

func (b *Backlog) add(stored time.Time) {
	b.Waiting++
	if b.Waiting == 1 || stored.Before(b.Since) {
		b.Since = stored
	}
}

// A Gauge measures the backlog of one copy, more cheaply after the first time. The zero value is ready.
type Gauge struct {
	// Exact counts every waiting object, which takes a listing of them. Otherwise the count is a lower bound.
	Exact bool

	ends sync.Map // by timeline: the key of the copy's last segment, when it was last seen
}

// Measure compares the newest objects of two related repositories.
func (g *Gauge) Measure(ctx context.Context, first, second *repo.Repo) (Backlog, error) {
	if err := CheckRelated(ctx, first, second); err != nil {
		return Backlog{}, err
	}
	c, err := OutlineCatalog(ctx, first)
	if err != nil {
		return Backlog{}, err
	}
	m := &measurement{Gauge: g, first: first, second: second, outline: c}
	if err := m.countBackups(ctx); err != nil {
		return Backlog{}, err
	}
	if err := m.countSegments(ctx); err != nil {
		return Backlog{}, err
	}
	return m.backlog, nil
}

type measurement struct {
	*Gauge
	first, second *repo.Repo
	outline       *repo.Catalog // of first
	backlog       Backlog
}

func (m *measurement) countBackups(ctx context.Context) error {
	backups := m.outline.Backups()
	slices.SortStableFunc(backups, func(a, b repo.Entry) int { return a.Stored().Compare(b.Stored()) })
	copied, err := copiedBackups(ctx, m.second, backups[max(0, len(backups)-shortPage/2):])
	if err == nil && len(copied) == 0 {
		copied, err = copiedBackups(ctx, m.second, backups)
	}
	if err != nil {
		return err
	}
	if len(copied) > 0 {
		backups = backups[slices.Index(backups, copied[len(copied)-1])+1:]
	}
	for some := range slices.Chunk(backups, shortPage/2) {
		genuine, err := repo.WithoutForged(ctx, m.first, &repo.Catalog{Entries: some})
		if err != nil {
			return err
		}
		for _, e := range genuine.Entries {
			m.backlog.add(e.Stored())
		}
		if m.backlog.Waiting > 0 && !m.Exact { // each costs a request
			break
		}
	}
	return nil
}

func (m *measurement) countSegments(ctx context.Context) error {
	ends, seekers := map[object.Timeline]string{}, map[object.Timeline]*seeker{}
	var lastCopied time.Time
	for _, s := range m.outline.Segments {
		t := s.Timeline
		end, err := m.endOfCopy(ctx, t)
		if err != nil {
			return err
		}
		m.ends.Store(t, end)
		ends[t], seekers[t] = end, &seeker{store: m.first.Store()}
		original, err := seekers[t].firstAfter(ctx, justBefore(end))
		if err != nil {
			return err
		}
		if original.Key == end && original.Modified.After(lastCopied) {
			lastCopied = original.Modified
		}
	}
	for _, s := range m.outline.Segments {
		t := s.Timeline
		for after, n := ends[t], 0; m.Exact || n < countedMax; {
			info, err := seekers[t].firstAfter(ctx, after)
			if err != nil {
				return err
			}
			if !strings.HasPrefix(info.Key, logOf(t)) {
				break
			}
			if _, ok := genuineSegment(m.first, m.outline, info); ok && !info.Modified.Before(lastCopied) {
				m.backlog.add(info.Modified)
				n++
			}
			after = info.Key
		}
	}
	return nil
}

// genuineSegment returns the segment that an object is, unless it is forged or impossible. One that is dated
// in the future does not count yet: those of the present sort before it, so it marks no end.
func genuineSegment(r *repo.Repo, c *repo.Catalog, info store.Info) (object.Segment, bool) {
	s, err := object.ParseSegmentKey(info.Key)
	s.Size, s.Modified = info.Size, info.Modified
	return s, err == nil && int64(s.Last-s.First) < s.Size && c.Plausible(s.Timeline, s.Last, s.Time()) &&
		!s.ID.Time().After(time.Now()) && (!r.Trust().Decided() || r.Trust().Decides(r.JudgeSegment(s)))
}

// endOfCopy returns the key of the copy's last segment on a timeline, or else that of their directory. A
// store lists only forwards, so it searches: first the day, then the revision.
func (m *measurement) endOfCopy(ctx context.Context, t object.Timeline) (string, error) {
	e := &endSearch{measurement: m, dir: logOf(t), last: object.Segment{Key: logOf(t)}}
	known, _ := m.ends.Load(t)
	key, _ := known.(string)
	if key > e.dir && e.advance(ctx, justBefore(key)) || e.advance(ctx, e.dir) {
		e.gallop(ctx, func(days int) string {
			return e.dir + e.last.ID.Time().AddDate(0, 0, days).Format(time.DateOnly)
		})
		e.gallop(ctx, func(pages int) string {
			return path.Dir(e.last.Key) + "/" + (e.last.Last + object.Revision(pages)*shortPage).Hex()
		})
	}
	for after := e.last.Key; !e.found && e.err == nil; after = e.listed {
		e.advance(ctx, after)
		e.found = e.listed == ""
	}
	return e.last.Key, e.err
}

type endSearch struct {
	*measurement
	dir    string
	last   object.Segment // the furthest one seen
	listed string         // the end of the latest page; "" if nothing follows it
	found  bool
	err    error
}

// advance lists a short page after a key, and reports whether that has moved the end.
func (e *endSearch) advance(ctx context.Context, after string) (moved bool) {
	if e.err != nil {
		return false
	}
	var page []store.Info
	page, e.err = listPage(ctx, e.second.Store(), e.dir, after, shortPage)
	for _, info := range page {
		if s, ok := genuineSegment(e.first, e.outline, info); ok {
			e.last, moved = s, true
		}
	}
	e.listed = ""
	if len(page) == shortPage {
		e.listed = page[shortPage-1].Key
	}
	e.found = e.listed == "" && (moved || after == e.dir)
	return moved
}

// gallop takes growing steps until one leads beyond the end, and then ever shorter ones.
func (e *endSearch) gallop(ctx context.Context, ahead func(step int) string) {
	const growth, stepMax = 8, 1 << 30
	step := 1
	for !e.found && step < stepMax && e.advance(ctx, max(e.last.Key, ahead(step))) {
		step *= growth
	}
	for step /= 2; !e.found && step > 0; step /= 2 {
		e.advance(ctx, max(e.last.Key, ahead(step)))
	}
}
