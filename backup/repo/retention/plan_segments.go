package retention

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
)

// SegmentsRemoved is the result of a plan for its segments.
type SegmentsRemoved struct {
	Gone  int   `json:"gone"`
	Bytes int64 `json:"bytes"`
	// Locked is the number of segments that the store has locked, the last one until LockedUntil.
	Locked      int       `json:"locked,omitempty"`
	LockedUntil time.Time `json:"locked_until,omitzero"`
}

// AddSegments adds removals of segments to a plan, up to its maximum, and returns their number. segs are
// oldest first; why returns the reason of each.
func (p *PrunePlan) AddSegments(segs []object.Segment, why func(object.Segment) string) int {
	segs = segs[:min(len(segs), PlanSegmentsMax)]
	for _, s := range segs {
		w := why(s)
		if n := len(p.Segments); n == 0 || p.Segments[n-1].Timeline != s.Timeline ||
			p.Segments[n-1].Why != w {
			p.Segments = append(p.Segments, SegmentRemoval{Timeline: s.Timeline, Why: w})
		}
		last := &p.Segments[len(p.Segments)-1]
		last.Keys = append(last.Keys, s.Key)
		last.Bytes += s.Size
	}
	return len(segs)
}

// validateSegments checks that a plan names only segments.
func (p *PrunePlan) validateSegments() error {
	n := 0
	for _, rm := range p.Segments {
		n += len(rm.Keys)
		for _, key := range rm.Keys {
			s, err := object.ParseSegmentKey(key)
			if err != nil || s.Timeline != rm.Timeline {
				return fmt.Errorf("prune plan %s: object %q is not a segment of timeline %s", p.ID, key,
					rm.Timeline)
			}
		}
	}
	if n > PlanSegmentsMax {
		return fmt.Errorf("prune plan %s: %d segments, more than %d", p.ID, n, PlanSegmentsMax)
	}
	return nil
}

// removeWorkers is how many segments are removed at once.
const removeWorkers = 16

// removeSegments removes a plan's segments. Each removal is a single step, so an interrupted prune leaves
// nothing to finish.
func (ps PrunePlans) removeSegments(ctx context.Context, p *PrunePlan, o ExecuteOptions) (SegmentsRemoved, error) {
	var out SegmentsRemoved
	for _, rm := range p.Segments { // oldest first
		all, err := ps.removeKeys(ctx, rm.Keys, o)
		for _, res := range all {
			if res.Gone {
				out.Gone++
				// a role without the right to read data does not know the size of each
				out.Bytes += rm.Bytes / int64(len(rm.Keys))
				continue
			}
			out.Locked++
			if res.LockedUntil.After(out.LockedUntil) {
				out.LockedUntil = res.LockedUntil
			}
		}
		if err != nil {
			return out, err
		}
	}
	return out, nil
}

// removeKeys returns the results, also those before an error.
func (ps PrunePlans) removeKeys(ctx context.Context, keys []string, o ExecuteOptions) ([]Removed, error) {
	var mu sync.Mutex
	var all []Removed
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(removeWorkers)
	for _, key := range keys {
		g.Go(func() error {
			res, err := ps.removeSegment(gctx, key, o.Now)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, res)
			if report := o.ReportSegment; report != nil {
				report()
			}
			return nil
		})
	}
	err := g.Wait()
	return all, err
}

func (ps PrunePlans) removeSegment(ctx context.Context, key string, now time.Time) (res Removed, err error) {
	if ok, err := ps.unlocked(ctx, key, now, &res); err != nil || !ok {
		return res, err
	}
	res.Gone, err = ps.deleteUnlocked(ctx, key, &res)
	return res, err
}
