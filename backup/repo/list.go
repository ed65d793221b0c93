package repo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// ErrStaleSummary means that the store contradicts a summary. A full listing is needed.
var ErrStaleSummary = errors.New("the summary is out of date")

const (
	// stretchesAhead is how many stretches are listed at once.
	stretchesAhead = 64
	// Beyond the known objects, a stretch usually has the ends of two runs. The end of a timeline also has
	// the segments of some minutes.
	fewObjects = 4
	newObjects = 64
)

// A SummaryListing lists a repository, but for the insides of some runs.
type SummaryListing struct {
	Store store.Store
	Skip  SegmentRuns
	// Known are the objects other than segments that an earlier listing had, if there was one.
	Known []store.Info
	// Listed and Skipped get all objects, in the order of their keys.
	Listed  func(store.Info) error
	Skipped func([]object.Segment)
}

// A stretch is the range of keys from the last segment of one run into the next run. Either can be nil.
type stretch struct {
	from, into SegmentRun
	objects    chan store.Info
	// These are set when objects is closed.
	skipped []object.Segment
	err     error
}

// Run lists the stretches between the runs, several at once.
func (l SummaryListing) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ends := slices.Concat(SegmentRuns{nil}, l.Skip, SegmentRuns{nil})
	var begun []*stretch
	for skipping := false; len(begun) > 0 || len(ends) > 1; begun = begun[1:] {
		for ; len(ends) > 1 && len(begun) < stretchesAhead; ends = ends[1:] {
			s := &stretch{from: ends[0], into: ends[1]}
			n := s.expected(l.Known)
			s.objects, begun = make(chan store.Info, n), append(begun, s)
			wg.Go(func() { s.list(store.ExpectListed(ctx, n), l.Store) })
		}
		if err := l.passOn(begun[0], skipping); err != nil {
			return err
		}
		skipping = len(begun[0].skipped) > 0
	}
	return nil
}

// passOn passes on a stretch. After skipped segments, it must begin with the end of their run.
func (l SummaryListing) passOn(s *stretch, skipping bool) error {
	for info := range s.objects {
		if skipping && info.Key != s.from.last().Key {
			return ErrStaleSummary
		}
		skipping = false
		if err := l.Listed(info); err != nil {
			return err
		}
	}
	switch {
	case s.err != nil:
		return s.err
	case skipping:
		return ErrStaleSummary
	}
	l.Skipped(s.skipped)
	return nil
}

// list ends at the first object that the next run knows. After a prune, that is not the run's first.
func (s *stretch) list(ctx context.Context, st store.Store) {
	defer close(s.objects)
	for info, err := range st.List(ctx, "", s.from.beforeEnd()) {
		if s.err = err; err != nil || s.into != nil && info.Key > s.into.beforeEnd() {
			return
		}
		select {
		case s.objects <- info:
		case <-ctx.Done():
			s.err = ctx.Err()
			return
		}
		i, known := slices.BinarySearchFunc(s.into, info.Key,
			func(g object.Segment, key string) int { return cmp.Compare(g.Key, key) })
		if known && s.into[i].Fold == nil {
			s.skipped = s.into[i+1 : len(s.into)-1]
			return
		}
	}
}

// beforeEnd returns a key that sorts right before the run's last one; "" for no run.
func (r SegmentRun) beforeEnd() string {
	if r == nil {
		return ""
	}
	key := r.last().Key
	return key[:len(key)-1]
}

// expected estimates how many objects the stretch has, up to one page.
func (s *stretch) expected(known []store.Info) int {
	switch {
	case s.from != nil && s.into != nil && s.from[0].Timeline == s.into[0].Timeline:
		return fewObjects
	case s.into == nil || known == nil:
		return FoldBatchSize
	}
	n := fewObjects
	if s.from != nil {
		n = newObjects
	}
	for _, info := range known {
		if s.from.beforeEnd() < info.Key && info.Key < s.into[0].Key {
			n++
		}
	}
	return min(n, FoldBatchSize)
}
