package query

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
)

// HistoryOptions say where the history of keys is read.
type HistoryOptions struct {
	// File is a db file with the history before the first segment; nil: read only the segments.
	File *dbfile.File
	// When returns the time of a revision without a time mark in Segments: of the file, or before the first
	// mark. Nil: unknown.
	When func(context.Context, revision.Revision) rebuild.Time
	// Segments hold the later changes. They may overlap the file.
	Segments []rebuild.Segment
	// First and Last bound the history. Revisions before the file's compaction, or without a file before the
	// first segment, are left out.
	First, Last revision.Revision
	// Budget is how many bytes of changes wait for the time mark behind them; 0 means 8 MiB.
	Budget int
}

// Change is one change of a key.
type Change struct {
	Revision revision.Revision
	Sub      int64 // the position among the changes of that revision
	Deleted  bool
	// KeyValue is what the key became; for a deletion it has only the key.
	KeyValue revision.KeyValue
	// Time is when the change was made, if known.
	Time rebuild.Time
}

const defaultHistoryBudget = 8 << 20

// History returns the changes of a range of keys, oldest first. A Change is valid until the next one. The
// iteration ends after an error. Time.By of a change is unknown if there are more changes between two time
// marks than the budget allows.
func History(ctx context.Context, o HistoryOptions, r Range) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if o.Budget <= 0 {
			o.Budget = defaultHistoryBudget
		}
		h := historian{opts: o, keys: r, yield: yield}
		err := h.readFile(ctx)
		if err == nil {
			err = h.readLog(ctx)
		}
		if err == nil {
			err = h.flush(time.Time{})
		}
		if err != nil && !errors.Is(err, errBreak) {
			yield(Change{}, err)
		}
	}
}

// errBreak means that the caller ended the iteration.
var errBreak = errors.New("iteration ended")

type historian struct {
	opts  HistoryOptions
	keys  Range
	yield func(Change, error) bool

	waiting []Change // for the time mark behind them
	values  []byte   // their keys and values
	size    int
	seen    revision.Revision // of the last event
	after   time.Time         // of the last time mark
}

// logFrom returns the first revision that is read from the segments.
func (h *historian) logFrom() revision.Revision {
	from := h.opts.Last + 1
	if len(h.opts.Segments) > 0 {
		from = min(from, h.opts.Segments[0].First)
	}
	return max(from, h.opts.First)
}

// readFile returns the changes that the segments do not have.
func (h *historian) readFile(ctx context.Context) error {
	if h.opts.File == nil || h.logFrom() <= h.opts.First {
		return nil
	}
	return h.opts.File.Records(ctx, h.opts.First, h.logFrom()-1, false,
		func(r revision.Record) (bool, error) {
			key, err := r.Key()
			if err != nil || len(key) == 0 || !h.keys.Has(key) {
				return true, err
			}
			kv, err := revision.ParseKeyValue(r.Value)
			if err == nil && !h.yield(Change{
				Revision: r.Revision, Sub: r.Sub, Deleted: r.Tombstone, KeyValue: kv,
				Time: h.when(ctx, r.Revision),
			}, nil) {
				err = errBreak
			}
			return true, err
		})
}

func (h *historian) when(ctx context.Context, r revision.Revision) rebuild.Time {
	if h.opts.When == nil {
		return rebuild.Time{}
	}
	return h.opts.When(ctx, r)
}

// readLog returns the segments' changes. There must be no hole between them and the file.
func (h *historian) readLog(ctx context.Context) error {
	from := h.logFrom()
	if from > h.opts.Last {
		return nil
	}
	h.after = h.when(ctx, from).After
	after := from - 1
	if h.opts.File != nil {
		rev, _, err := h.opts.File.Revisions()
		if err != nil {
			return err
		}
		after = min(after, rev) // if the file ends before the first segment, Stream reports the hole
	}
	log := rebuild.StreamOptions{Segments: h.opts.Segments, After: after, Last: h.opts.Last}
	log.Question = changelog.IndexQuestion{Wants: h.keys.Has}
	return rebuild.Stream(ctx, log, h.add)
}

func (h *historian) add(r *changelog.Record) error {
	if r.Kind == changelog.KindTime {
		return h.addMark(r.Time)
	}
	if r.Kind != changelog.KindEvent {
		return nil
	}
	h.seen = r.Event.Revision
	kv, err := revision.ParseKeyValue(r.Event.Value)
	if err != nil || !h.keys.Has(kv.Key) {
		return err
	}
	start := len(h.values)
	h.values = append(h.values, r.Event.Value...)
	if kv, err = revision.ParseKeyValue(h.values[start:]); err != nil {
		return err
	}
	kv.Key, kv.Value = slices.Clip(kv.Key), slices.Clip(kv.Value)
	h.waiting = append(h.waiting, Change{
		Revision: h.seen, Sub: r.Event.Sub, Deleted: r.Event.Tombstone, KeyValue: kv,
		Time: rebuild.Time{After: h.after},
	})
	if h.size += len(r.Event.Value) + entryOverhead; h.size > h.opts.Budget {
		return h.flush(time.Time{})
	}
	return nil
}

// addMark returns the changes up to the mark's revision. Where segments overlap, marks of earlier revisions
// come again and say nothing new.
func (h *historian) addMark(m changelog.TimeMark) error {
	if m.Revision < h.seen {
		return nil
	}
	h.after = m.Time
	return h.flush(m.Time)
}

func (h *historian) flush(by time.Time) error {
	for _, c := range h.waiting {
		c.Time.By = by
		if !h.yield(c, nil) {
			return errBreak
		}
	}
	clear(h.waiting)
	h.waiting, h.values, h.size = h.waiting[:0], h.values[:0], 0
	return nil
}
