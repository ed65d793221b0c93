package repo

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// SummaryKey is the name of the stored summary.
const SummaryKey = object.CoordinationPrefix + "summary.json"

const (
	summaryFormat = 1
	// summaryMaxAge is how long after a full listing its summary is used.
	summaryMaxAge = 48 * time.Hour
)

// A Summary has the runs that lie before the newest snapshot of their timeline. The zero value skips nothing.
type Summary struct {
	// Listed is when the whole change log was last listed.
	Listed time.Time
	Runs   SegmentRuns
}

type summaryDoc struct {
	Listed time.Time        `json:"listed"`
	Runs   [][]summaryEntry `json:"runs"`
}

// A summaryEntry is a segment, with the fold between it and the previous entry.
type summaryEntry struct {
	Key    string      `json:"key"`
	Size   int64       `json:"size"`
	Stored time.Time   `json:"stored"`
	Fold   *storedFold `json:"fold,omitempty"`
}

type storedFold struct {
	Count   int               `json:"count"`
	Size    int64             `json:"size"`
	Stored  time.Time         `json:"stored"`
	FirstID object.SnapshotID `json:"first_id"`
	LastID  object.SnapshotID `json:"last_id"`
	SHA256  object.SHA256     `json:"sha256"`
	Signed  trust.State       `json:"signed,omitempty"` // as the writer has judged
}

// WriteSummary replaces the stored summary.
func WriteSummary(ctx context.Context, docs *object.Documents, s Summary) error {
	if store.ReadsOldest(docs.Store) {
		return nil
	}
	d := summaryDoc{Listed: s.Listed.UTC(), Runs: [][]summaryEntry{}}
	for _, r := range s.Runs {
		d.Runs = append(d.Runs, encodeRun(r))
	}
	doc, err := docs.Seal(SummaryKey, "summary", summaryFormat, d)
	if err == nil {
		_, err = docs.Write(ctx, SummaryKey, doc, store.PutOptions{})
	}
	return err
}

func encodeRun(r SegmentRun) (entries []summaryEntry) {
	var between *storedFold
	for _, s := range r {
		if s.Fold == nil {
			entries, between = append(entries, summaryEntry{s.Key, s.Size, s.Modified.UTC(), between}), nil
			continue
		}
		between = &storedFold{
			Count: CountSegments(s), Size: s.Size, Stored: s.Modified.UTC(), FirstID: s.Fold.FirstID,
			LastID: s.ID, SHA256: s.Fold.Sum,
		}
		if s.Judged != nil {
			between.Signed = s.Judged.State
		}
	}
	return entries
}

// ReadSummary returns the stored summary. It is zero if that is missing, unreadable, not believed, invalid or
// old: nothing needs a summary, and the listing that follows reports a store that fails.
func ReadSummary(ctx context.Context, docs *object.Documents) Summary {
	if store.ReadsOldest(docs.Store) { // it describes the current versions
		return Summary{}
	}
	var d summaryDoc
	doc, err := docs.Read(ctx, SummaryKey)
	if err != nil || object.Unseal("summary", summaryFormat, doc, &d) != nil {
		return Summary{}
	}
	if age := time.Since(d.Listed); age > summaryMaxAge || age < -object.SkewMax {
		return Summary{}
	}
	if docs.Trust != nil {
		v, _ := docs.Judge(ctx, trust.Host|trust.Verifier, SummaryKey, doc, time.Now())
		if !docs.Trust.Believes(v) {
			return Summary{}
		}
	}
	var runs SegmentRuns
	after := ""
	for _, entries := range d.Runs {
		r := decodeRun(entries, after)
		if r == nil {
			return Summary{}
		}
		runs, after = append(runs, r), r.last().Key
	}
	return Summary{d.Listed, runs.Only(EveryFold)}
}

// summarySizeMax keeps sums of sizes from overflowing.
const summarySizeMax = 1 << 40

// decodeRun returns nil unless the entries are valid, and ascend from a key.
func decodeRun(entries []summaryEntry, after string) (r SegmentRun) {
	for i, e := range entries {
		s, err := object.ParseSegmentKey(e.Key)
		if err != nil || e.Key <= after || e.Size < 0 || e.Size > summarySizeMax {
			return nil
		}
		s.Size, s.Modified, after = e.Size, e.Stored, e.Key
		if e.Fold != nil {
			if i == 0 || !e.Fold.fitsBetween(r.last(), s) {
				return nil
			}
			r = append(r, e.Fold.segment(r.last(), s))
		}
		r = append(r, s)
	}
	return r
}

func (f *storedFold) fitsBetween(a, b object.Segment) bool {
	_, errFirst := object.ParseSnapshotID(string(f.FirstID))
	_, errLast := object.ParseSnapshotID(string(f.LastID))
	return errFirst == nil && errLast == nil && a.ID < f.FirstID && f.FirstID < f.LastID && f.LastID < b.ID &&
		f.Count >= MinFoldMembers && f.Count < FoldBatchSize && object.Revision(f.Count) < b.First-a.Last &&
		f.Size >= 0 && f.Size <= summarySizeMax && path.Dir(a.Key) == path.Dir(b.Key)
}

func (f *storedFold) segment(a, b object.Segment) object.Segment {
	first, last := a.Last+1, b.First-1
	return object.Segment{
		Timeline: a.Timeline, First: first, Last: last, ID: f.LastID, Key: FoldKey(a.Key, first, last),
		Size: f.Size, Encrypted: a.Encrypted, Modified: f.Stored, Judged: &trust.Verdict{State: f.Signed},
		Fold: &object.Fold{
			FirstID: f.FirstID, After: a.Key, Before: b.Key, Sum: f.SHA256, Summarized: f.Count,
		},
	}
}

// A SegmentRun has all objects that a listing had between two keys, in their order. They are segments of one
// timeline without a gap. The first and the last are no folds, and none ends after the last.
type SegmentRun []object.Segment

func (r SegmentRun) last() object.Segment { return r[len(r)-1] }

// SegmentRuns are in the order of their keys. No method changes them.
type SegmentRuns []SegmentRun

// SegmentRunsOf returns the runs among the sorted segments of a catalog, and folds what it can. The keys in
// others were listed too, and lie in no run.
func SegmentRunsOf(sorted []object.Segment, others []string, foldable func(object.Segment) bool) SegmentRuns {
	overlapped := OverlappedAmong(sorted)
	byKey := slices.SortedFunc(slices.Values(sorted),
		func(a, b object.Segment) int { return cmp.Compare(a.Key, b.Key) })
	var all SegmentRun
	for batch := range slices.Chunk(byKey, FoldBatchSize) {
		all = append(all, FoldSequences(batch,
			func(s object.Segment) bool { return s.Fold == nil && !overlapped(s) && foldable(s) })...)
	}
	for i, s := range all {
		if s.Fold != nil {
			f := *s.Fold
			f.Prints, f.Summarized = nil, CountSegments(s)
			all[i].Fold = &f
		}
	}
	return SegmentRuns{all}.split(func(a, b object.Segment) bool {
		return slices.ContainsFunc(others, func(key string) bool { return a.Key < key && key < b.Key })
	})
}

// Only returns the runs of the segments that keep accepts.
func (rs SegmentRuns) Only(keep func(object.Segment) bool) SegmentRuns {
	return rs.split(func(a, b object.Segment) bool { return !keep(a) || !keep(b) })
}

// ByDay returns runs that each lie in one directory. That costs a request for each day, and finds what was
// added to the end of any, as by a recorder with a wrong clock.
func (rs SegmentRuns) ByDay() SegmentRuns {
	return rs.split(func(a, b object.Segment) bool { return path.Dir(a.Key) != path.Dir(b.Key) })
}

// SameEnds reports whether both skip the same keys.
func (rs SegmentRuns) SameEnds(other SegmentRuns) bool {
	return slices.EqualFunc(rs, other,
		func(a, b SegmentRun) bool { return a[0].Key == b[0].Key && a.last().Key == b.last().Key })
}

// Count returns how many objects the runs stand for.
func (rs SegmentRuns) Count() (n int) {
	for _, r := range rs {
		n += CountSegments(r...)
	}
	return n
}

// split cuts between the segments that are apart, and wherever the definition of a SegmentRun demands it.
func (rs SegmentRuns) split(apart func(a, b object.Segment) bool) (out SegmentRuns) {
	for _, rest := range rs {
		for len(rest) > 0 {
			n, end, top := 1, 1, rest[0].Last
			for ; rest[0].Fold == nil && n < len(rest); n++ {
				a, b := rest[n-1], rest[n]
				if b.First > top+1 || !adjacent(a, b) || apart(a, b) {
					break
				}
				if top = max(top, b.Last); b.Fold == nil && b.Last == top {
					end = n + 1
				}
			}
			if end > 2 { // both ends are listed anyway
				out = append(out, rest[:end])
			}
			rest = rest[n:]
		}
	}
	return out
}

func adjacent(a, b object.Segment) bool {
	return a.Timeline == b.Timeline && (a.Fold == nil || a.Fold.Before == b.Key) &&
		(b.Fold == nil || b.Fold.After == a.Key)
}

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
