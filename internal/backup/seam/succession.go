package seam

import (
	"context"
	"errors"
	"hash/maphash"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// keysMax is how many keys a Succession follows, in about 15 MB. Those that change most often come first.
const keysMax = 200_000

// seed hashes keys and values. With ten million keys, a collision occurs once in ten million checks.
var seed = maphash.MakeSeed()

// A life is a hash of a key's create revision and version, or one of the constants.
type life uint64

const (
	absent  life = iota
	present      // in any version: a deletion tells no more
)

func lifeOf(created, version int64) life {
	if version == 0 {
		return absent
	}
	return max(present+1, life(maphash.Comparable(seed, [2]int64{created, version})))
}

// A step is the effect of the changes of one key, of which the first is at a revision.
type step struct {
	at            revision.Revision
	before, after life
}

func stepOf(r revision.Record, kv revision.KeyValue) step {
	if r.Tombstone {
		return step{r.Revision, present, absent}
	}
	return step{r.Revision, lifeOf(kv.CreateRevision, kv.Version-1), lifeOf(kv.CreateRevision, kv.Version)}
}

// A Succession checks that each event follows from the state before it: etcd creates only keys that are
// absent, deletes only those that exist, and counts versions by one. The zero value is ready for use.
type Succession struct {
	base  revision.Revision
	steps map[uint64]step // by the hash of the key
	found *Error          // the earliest
}

// Add adds the next event after a snapshot. kv is its decoded value.
func (s *Succession) Add(r revision.Record, kv revision.KeyValue) {
	if s.steps == nil {
		s.base, s.steps = r.Revision-1, map[uint64]step{}
	}
	key, next := maphash.Bytes(seed, kv.Key), stepOf(r, kv)
	earlier, known := s.steps[key]
	if known {
		s.compareStep(earlier.after, next)
		next.at, next.before = earlier.at, earlier.before
	}
	if known || len(s.steps) < keysMax {
		s.steps[key] = next
	}
}

func (s *Succession) compareStep(have life, next step) {
	switch {
	case next.before == have, next.before == present && have != absent:
	case s.found != nil && s.found.Revision <= next.at:
	case have == absent:
		s.found = &Error{next.at, "changes a key that does not exist"}
	case next.before == absent:
		s.found = &Error{next.at, "creates a key again that etcd has lost without a deletion"}
	default:
		s.found = &Error{next.at, "does not continue the version of its key"}
	}
}

// Whole lets Finish read all records.
const Whole = -1

// Finish compares the first event of each key with the file, which may also hold the events. It returns the
// earliest [*Error] of all events. A limit is for callers that do not check older pages: it then reads at
// most that many earlier records, and stops at a damaged one.
func (s *Succession) Finish(ctx context.Context, f *dbfile.File, limit int) error {
	if len(s.steps) == 0 {
		return nil
	}
	err := f.Records(ctx, 0, s.base, true, func(r revision.Record) (bool, error) {
		name, err := r.Key()
		key := maphash.Bytes(seed, name)
		if next, changed := s.steps[key]; changed {
			var kv revision.KeyValue
			kv, err = revision.ParseKeyValue(r.Value)
			s.compareStep(stepOf(r, kv).after, next)
			delete(s.steps, key)
		}
		limit--
		return len(s.steps) > 0 && limit != 0, err
	})
	if err != nil && (limit < 0 || !errors.Is(err, dbfile.ErrDamaged)) {
		return err
	}
	if err == nil && limit != 0 {
		for _, next := range s.steps {
			s.compareStep(absent, next)
		}
	}
	if s.found != nil {
		return s.found
	}
	return nil
}

// CheckFile checks the succession of the events after base, up to last, that were appended to a file.
func CheckFile(ctx context.Context, f *dbfile.File, base, last revision.Revision) error {
	if last <= base {
		return nil
	}
	var s Succession
	err := f.Records(ctx, base+1, last, false, func(r revision.Record) (bool, error) {
		kv, err := revision.ParseKeyValue(r.Value)
		s.Add(r, kv)
		return true, err
	})
	if err != nil {
		return err
	}
	return s.Finish(ctx, f, Whole)
}
