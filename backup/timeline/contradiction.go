package timeline

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// A ContradictionError is evidence of two histories. They may have parted before Revision. It names no key,
// because the results of verifications are stored without encryption.
type ContradictionError struct {
	Revision revision.Revision
	problem  string
}

func (e *ContradictionError) Error() string {
	return fmt.Sprintf("two histories: revision %d of the change log %s", e.Revision, e.problem)
}

// Unwrap returns damage.ErrContradiction.
func (*ContradictionError) Unwrap() error { return damage.ErrContradiction }

// overlapEventsMax bounds an Overlap. Only a segment with a huge transaction has more.
const overlapEventsMax = 1 << 19

// An Overlap has consecutive events of revisions that a snapshot has too. The zero value is empty.
type Overlap struct {
	events []overlapEvent
	cut    bool // the last revision may have more events
}

// An overlapEvent has a hash of its value, which also tells a deletion from a put.
type overlapEvent struct {
	at    revision.Revision
	sub   int64
	value uint64
}

func overlapEventOf(r revision.Record) overlapEvent {
	return overlapEvent{r.Revision, r.Sub, maphash.Bytes(hashSeed, r.Value)}
}

// Add adds the next event.
func (o *Overlap) Add(r revision.Record) {
	o.cut = len(o.events) == overlapEventsMax
	if !o.cut {
		o.events = append(o.events, overlapEventOf(r))
	}
}

// Compare returns a [*ContradictionError] unless the file has the same records, apart from those that a
// compaction may have removed.
func (o *Overlap) Compare(ctx context.Context, f *dbfile.File) error {
	_, compact, err := f.Revisions()
	if err != nil || len(o.events) == 0 {
		return err
	}
	i := len(o.events) - 1
	last := o.events[i].at
	if o.cut {
		last--
	}
	// skipAbsent passes the events that need not be in the file, down to one that it has.
	skipAbsent := func(stored overlapEvent) {
		for i >= 0 && o.events[i] != stored && (o.events[i].at <= compact || o.events[i].at > last) {
			i--
		}
	}
	var other revision.Revision
	err = f.Records(ctx, o.events[0].at, last, true, func(r revision.Record) (bool, error) {
		stored := overlapEventOf(r)
		skipAbsent(stored)
		if i < 0 || o.events[i] != stored {
			other = r.Revision
			return false, nil
		}
		i--
		return true, nil
	})
	skipAbsent(overlapEvent{})
	switch {
	case err != nil:
		return err
	case i >= 0 && o.events[i].at > other:
		return &ContradictionError{
			o.events[i].at, "is missing from the snapshot: etcd has lost keys without deletions",
		}
	case other != 0:
		return &ContradictionError{other, "has other changes than the snapshot"}
	}
	return nil
}

// successionKeysMax is how many keys a Succession follows, in about 15 MB. Those that change most often come
// first.
const successionKeysMax = 200_000

// hashSeed hashes keys and values. With ten million keys, a collision occurs once in ten million checks.
var hashSeed = maphash.MakeSeed()

// A keyLife is a hash of a key's create revision and version, or one of the constants.
type keyLife uint64

const (
	keyAbsent  keyLife = iota
	keyPresent         // in any version: a deletion tells no more
)

func keyLifeOf(created, version int64) keyLife {
	if version == 0 {
		return keyAbsent
	}
	return max(keyPresent+1, keyLife(maphash.Comparable(hashSeed, [2]int64{created, version})))
}

// A keyStep is the effect of the changes of one key, of which the first is at a revision.
type keyStep struct {
	at            revision.Revision
	before, after keyLife
}

func keyStepOf(r revision.Record, kv revision.KeyValue) keyStep {
	if r.Tombstone {
		return keyStep{r.Revision, keyPresent, keyAbsent}
	}
	return keyStep{
		r.Revision, keyLifeOf(kv.CreateRevision, kv.Version-1), keyLifeOf(kv.CreateRevision, kv.Version),
	}
}

// A Succession checks that each event follows from the state before it: etcd creates only keys that are
// absent, deletes only those that exist, and counts versions by one. The zero value is ready for use.
type Succession struct {
	base  revision.Revision
	steps map[uint64]keyStep  // by the hash of the key
	found *ContradictionError // the earliest
}

// Add adds the next event after a snapshot. kv is its decoded value.
func (s *Succession) Add(r revision.Record, kv revision.KeyValue) {
	if s.steps == nil {
		s.base, s.steps = r.Revision-1, map[uint64]keyStep{}
	}
	key, next := maphash.Bytes(hashSeed, kv.Key), keyStepOf(r, kv)
	earlier, known := s.steps[key]
	if known {
		s.compareStep(earlier.after, next)
		next.at, next.before = earlier.at, earlier.before
	}
	if known || len(s.steps) < successionKeysMax {
		s.steps[key] = next
	}
}

func (s *Succession) compareStep(have keyLife, next keyStep) {
	switch {
	case next.before == have, next.before == keyPresent && have != keyAbsent:
	case s.found != nil && s.found.Revision <= next.at:
	case have == keyAbsent:
		s.found = &ContradictionError{next.at, "changes a key that does not exist"}
	case next.before == keyAbsent:
		s.found = &ContradictionError{next.at, "creates a key again that etcd has lost without a deletion"}
	default:
		s.found = &ContradictionError{next.at, "does not continue the version of its key"}
	}
}

// AllRecords lets Finish read all records.
const AllRecords = -1

// Finish compares the first event of each key with the file, which may also hold the events. It returns the
// earliest [*ContradictionError] of all events. A limit is for callers that do not check older pages: it then
// reads at most that many earlier records, and stops at a damaged one.
func (s *Succession) Finish(ctx context.Context, f *dbfile.File, limit int) error {
	if len(s.steps) == 0 {
		return nil
	}
	err := f.Records(ctx, 0, s.base, true, func(r revision.Record) (bool, error) {
		name, err := r.Key()
		key := maphash.Bytes(hashSeed, name)
		if next, changed := s.steps[key]; changed {
			var kv revision.KeyValue
			kv, err = revision.ParseKeyValue(r.Value)
			s.compareStep(keyStepOf(r, kv).after, next)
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
			s.compareStep(keyAbsent, next)
		}
	}
	if s.found != nil {
		return s.found
	}
	return nil
}

// CheckSuccession checks the succession of the events after base, up to last, that were appended to a file.
func CheckSuccession(ctx context.Context, f *dbfile.File, base, last revision.Revision) error {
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
	return s.Finish(ctx, f, AllRecords)
}
