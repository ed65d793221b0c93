package checkup

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
)

// The last segments before the point are read although their names have counts. Keys that came and went
// within one segment show only there.
const (
	tailSegments = 16
	tailBytes    = 1 << 20
)

// listLog sets s.log to the segments after a revision. A fold that cannot be listed in time stays: its name
// has the count of its last member.
func (s *dropSearch) listLog(ctx context.Context, c *repo.Catalog, after object.Revision) error {
	last := min(s.at.Revision, s.at.Snapshot.Database.Revision)
	isOutside := func(seg object.Segment) bool { return seg.Last <= after || seg.First > last }
	earlier, _ := changelog.PreferOldest(slices.DeleteFunc(c.SegmentsOf(s.at.Timeline), isOutside))
	if chain := s.at.Segments; len(chain) > 0 { // which may begin inside a fold of the catalog
		earlier = slices.DeleteFunc(earlier,
			func(seg object.Segment) bool { return seg.First >= chain[0].First })
	}
	ctx, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	groups := slices.Collect(repo.GroupSegments(slices.Concat(earlier, s.at.Segments), repo.FoldBatchSize))
	err := point.Each(ctx, groups, func(ctx context.Context, i int, group []object.Segment) error {
		members, err := repo.TryUnfold(ctx, s.view.Repo, group, repo.EveryFold)
		if err == nil {
			groups[i] = members
		}
		return err
	})
	s.log = slices.DeleteFunc(slices.Concat(groups...),
		func(seg object.Segment) bool { return seg.First > s.at.Revision })
	object.SortSegments(s.log)
	s.log = slices.CompactFunc(s.log, func(a, b object.Segment) bool { return a.Key == b.Key })
	return err
}

// removeForged removes the segments that no trusted host has signed, and reports whether there were any.
// Checking thousands of signatures takes a while, so only a drop is worth it.
func (s *dropSearch) removeForged() bool {
	had := len(s.log)
	s.log = repo.WithoutForgedSegments(s.view.Repo, &repo.Catalog{Segments: s.log}).Segments
	return len(s.log) < had
}

// tailStart returns the first revision of the segments that are always read.
func (s *dropSearch) tailStart() object.Revision {
	first, size := s.at.Revision, int64(0)
	for _, seg := range slices.Backward(s.log[max(0, len(s.log)-tailSegments):]) {
		if size += seg.Size; size > tailBytes {
			break
		}
		first = seg.First
	}
	return first
}

func namedCount(seg object.Segment) (KeyCount, bool) {
	for _, f := range timeline.SegmentFacts(seg) {
		if f.Kind == timeline.FactKeys {
			return KeyCount{f.Revision, int64(f.Value)}, true
		}
	}
	return KeyCount{}, false
}

// between returns the segments with revisions after one revision, up to another.
func (s *dropSearch) between(after, last object.Revision) []object.Segment {
	return slices.DeleteFunc(slices.Clone(s.log),
		func(seg object.Segment) bool { return seg.Last <= after || seg.First > last })
}

// countUpTo returns the counts from a snapshot up to a revision, as far as they can be known. It takes them
// from names until one has none, or until the revision tail.
func (s *dropSearch) countUpTo(ctx context.Context, from KeyCount, to, tail object.Revision,
) ([]KeyCount, error) {
	counts := []KeyCount{from}
	for _, seg := range s.between(from.Revision, to) {
		named, hasCount := namedCount(seg)
		if !hasCount || seg.Last >= tail {
			break
		}
		if seg.Last >= to { // the next snapshot has the count
			return counts, nil
		}
		counts = append(counts, named)
	}
	exact, err := s.countEvents(ctx, counts[len(counts)-1], to)
	if errors.Is(err, damage.ErrMissingRevisions) {
		err = errors.New("the change log lacks some of the changes before it")
	}
	return append(counts, exact...), err
}

// countEvents reads the changes after a count, up to a revision. It returns the counts on both sides of each
// revision that changes the number of keys, and that of the last one.
func (s *dropSearch) countEvents(ctx context.Context, from KeyCount, to object.Revision) ([]KeyCount, error) {
	if to <= from.Revision {
		return nil, nil
	}
	var counts []KeyCount
	before, now := from, from
	endRevision := func() {
		if now.Keys != before.Keys {
			counts = append(counts, before, now)
		}
		before = now
	}
	err := rebuild.Stream(ctx, rebuild.StreamOptions{
		Segments: rebuild.FromRepo(s.view.Repo, s.between(from.Revision, to), s.view.Identities),
		After:    from.Revision, Last: to,
	}, func(r *changelog.Record) error {
		if r.Kind != changelog.KindEvent {
			return nil
		}
		if r.Event.Revision != now.Revision {
			endRevision()
			now.Revision = r.Event.Revision
		}
		kv, err := revision.ParseKeyValue(r.Event.Value)
		if r.Event.Tombstone {
			now.Keys--
		} else if kv.Version == 1 {
			now.Keys++
		}
		return err
	})
	if err != nil {
		return counts, err
	}
	endRevision()
	return append(counts, now), nil
}
