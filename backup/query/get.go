package query

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
)

// Range is a range of keys as in etcd's API: Key alone if End is nil; from Key on if End is one zero byte;
// otherwise from Key up to, but not including, End.
type Range struct {
	Key, End []byte
	// Only, if set, narrows the range, so that an index can skip the other keys. It must be safe for
	// concurrent use.
	Only func(key []byte) bool
}

// Prefix returns the range of the keys that begin with p; all keys if it is empty.
func Prefix(p string) Range {
	end := []byte(p)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return Range{Key: []byte(p), End: end[:i+1]}
		}
	}
	return Range{Key: []byte(p), End: []byte{0}}
}

// Has reports whether the range holds key.
func (r Range) Has(key []byte) bool {
	has := bytes.Equal(key, r.Key)
	if r.End != nil {
		isOpen := bytes.Equal(r.End, []byte{0})
		has = bytes.Compare(key, r.Key) >= 0 && (isOpen || bytes.Compare(key, r.End) < 0)
	}
	return has && (r.Only == nil || r.Only(key))
}

// Point is a restore point, and where to read it from.
type Point struct {
	// File is the db file of a snapshot. It may be of a later revision than the point, if its history reaches
	// back that far.
	File *dbfile.File
	// Segments continue it up to the point; none are needed if the file reaches it.
	Segments []rebuild.Segment
	// Revision is the restore point's.
	Revision revision.Revision
	// IsChecked says that an earlier Get has found the log to continue the file.
	IsChecked bool
	Limits
}

// Limits bound the memory of one pass. What exceeds them costs a further pass.
type Limits struct {
	// Budget is how many bytes of keys, and of values from segments, it keeps; 0 means 48 MiB.
	Budget int
	// KeysOnly allows it to leave values out.
	KeysOnly bool
}

// ErrCompacted is returned if the file's history does not reach back to the restore point.
var ErrCompacted = errors.New("history was compacted above the restore point")

const defaultBudget = 48 << 20

// entryOverhead is what a key takes beside its bytes.
const entryOverhead = 128

// Get returns the keys of a range that exist at the point, in order. A KeyValue is valid until the next one.
// The iteration ends after an error.
func Get(ctx context.Context, p Point, r Range) iter.Seq2[revision.KeyValue, error] {
	return func(yield func(revision.KeyValue, error) bool) {
		// Each pass keeps the lowest keys that fit, and the next begins after them.
		for first, more := !p.IsChecked, true; more; first = false {
			s := pass{Range: r, Limits: p.Limits, live: map[string]entry{}}
			s.Budget = cmp.Or(max(0, p.Budget), defaultBudget)
			if err := s.read(ctx, p, first); err != nil {
				yield(revision.KeyValue{}, err)
				return
			}
			for _, k := range slices.Sorted(maps.Keys(s.live)) {
				kv, err := revision.ParseKeyValue(s.live[k].value)
				if !yield(kv, err) || err != nil {
					return
				}
			}
			if more = s.bound != nil; more {
				r.Key = s.bound
			}
		}
	}
}

// entry is the newest put of a key.
type entry struct {
	value []byte // the marshalled KeyValue: the mapped file's, or a copy from a segment
	size  int    // what the entry takes in memory
}

// pass collects the lowest keys of a range that fit into the budget.
type pass struct {
	Range
	Limits
	live  map[string]entry
	size  int
	bound []byte // keys from here on are left to the next pass; nil: none are
}

// read reads the file and then the log. The first pass also checks that the log continues the file, with
// all keys: evidence of two histories may lie outside the range.
func (s *pass) read(ctx context.Context, p Point, first bool) error {
	rev, compact, err := p.File.Revisions()
	if err != nil {
		return err
	}
	if p.Revision < compact {
		return ErrCompacted
	}
	err = p.File.Records(ctx, 0, p.Revision, false, func(r revision.Record) (bool, error) {
		key, err := r.Key()
		if err == nil {
			s.update(key, r, false)
		}
		return true, err
	})
	if err != nil || rev >= p.Revision {
		return err
	}
	var events timeline.Succession
	log := rebuild.StreamOptions{Segments: p.Segments, After: rev, Last: p.Revision}
	log.Question = changelog.IndexQuestion{Wants: s.Has, At: p.Revision, OnlyWanted: !first}
	err = rebuild.Stream(ctx, log, func(r *changelog.Record) error {
		if r.Kind != changelog.KindEvent {
			return nil
		}
		kv, err := revision.ParseKeyValue(r.Event.Value)
		if err != nil {
			return err
		}
		s.update(kv.Key, r.Event, true)
		if first {
			events.Add(r.Event, kv)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return events.Finish(ctx, p.File, timeline.AllRecords)
}

// update applies one change. clone means that its value is valid only during the call.
func (s *pass) update(key []byte, r revision.Record, clone bool) {
	if !s.Has(key) || len(key) == 0 || s.bound != nil && bytes.Compare(key, s.bound) >= 0 {
		return
	}
	old := s.live[string(key)]
	if s.size -= old.size; r.Tombstone {
		delete(s.live, string(key))
		return
	}
	e := entry{value: r.Value, size: len(key) + entryOverhead}
	if clone {
		var room []byte
		if old.size > e.size && (s.KeysOnly || len(r.Value) <= cap(old.value)) { // that is a copy too
			room = old.value[:0]
		}
		if s.KeysOnly {
			e.value = revision.AppendWithoutValue(room, r.Value)
		} else {
			e.value = append(room, r.Value...)
		}
		e.size += cap(e.value)
	}
	s.size += e.size
	s.live[string(key)] = e
	if s.size > s.Budget && len(s.live) > 1 {
		s.halve()
	}
}

// halve leaves the higher half of the keys to the next pass. The lowest key always stays, so that every pass
// makes progress.
func (s *pass) halve() {
	all := slices.Sorted(maps.Keys(s.live))
	n := 1
	for size := 0; n < len(all)-1; n++ {
		if size += s.live[all[n-1]].size; size > s.Budget/2 {
			break
		}
	}
	s.bound = []byte(all[n])
	for _, k := range all[n:] {
		s.size -= s.live[k].size
		delete(s.live, k)
	}
}
