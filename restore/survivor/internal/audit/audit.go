// Package audit compares a database whose structure is sound with its own revisions, and with the last writes
// of its log. After a power cut, a page can have its former content back. etcd then starts, and serves wrong
// data.
package audit

import (
	"context"
	"fmt"
	"hash/maphash"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// A Report says how a database agrees with itself and with a log.
type Report struct {
	// Doubt is the first contradiction; empty if there is none.
	Doubt string
	// Compared counts the keys whose requests in the log were compared with the database.
	Compared int

	newest put
}

// EndsIn reports whether a part of a log has asked for the newest value of the database.
func (r Report) EndsIn(log *Writes) bool { return log.asked.has(r.newest) }

// Check reads every record once. Its memory grows with the keys, by about 80 MB for a million.
func Check(ctx context.Context, f *dbfile.File, log *Writes) (Report, error) {
	info, err := f.Summary()
	if err != nil {
		return Report{}, err
	}
	s := scan{
		compacted: info.CompactRevision, last: revision.Record{Revision: max(info.CompactRevision, 1)},
		keys: map[uint64]keyAge{}, log: log, origin: origin{asked: log.asked}, current: map[string]keyState{},
	}
	err = f.Records(ctx, 0, info.Revision, false, s.add)
	if err != nil {
		return Report{}, err
	}
	// etcd decides about permissions and alarms when it applies a write, so any of them may have been
	// refused.
	r := log.compare(s.current, !info.AuthEnabled && len(info.Alarms) == 0)
	r.newest = put{key: sum(s.newest.Key), value: sum(s.newest.Value)}
	if s.doubt != "" {
		r.Doubt = s.doubt
	}
	return r, nil
}

var seed = maphash.MakeSeed()

func sum(b []byte) uint64 { return maphash.Bytes(seed, b) }

// keyState is the newest record of a key. It is zero if the key does not exist.
type keyState struct {
	modified int64
	value    uint64 // its sum
}

type keyAge struct {
	version, modified int64
	value             uint64 // its sum
}

type scan struct {
	compacted revision.Revision
	last      revision.Record   // the newest one above the compaction
	keys      map[uint64]keyAge // those that exist, by their sums
	newest    revision.KeyValue // the last put
	origin    origin
	log       *Writes
	current   map[string]keyState // of the log's keys
	doubt     string
}

func (s *scan) add(r revision.Record) (more bool, _ error) {
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil {
		s.doubt = fmt.Sprintf("the record of revision %d is undecodable", r.Revision)
		return false, nil //nolint:nilerr // that is a finding
	}
	id := sum(kv.Key)
	if r.Revision > s.compacted {
		s.doubt = s.findMissing(r, kv, s.keys[id].version)
		s.last = r
	}
	if s.doubt == "" && !r.Tombstone && !s.origin.admits(kv, s.keys[id]) {
		s.doubt = fmt.Sprintf("its database has a value of %.128q, at revision %d, that its log never wrote",
			kv.Key, r.Revision)
	}
	s.keys[id] = keyAge{kv.Version, int64(r.Revision), sum(kv.Value)}
	if r.Tombstone {
		delete(s.keys, id)
	} else {
		s.newest = kv
	}
	switch {
	case !s.log.has(kv.Key):
	case r.Tombstone:
		delete(s.current, string(kv.Key))
	default:
		s.current[string(kv.Key)] = keyState{int64(r.Revision), sum(kv.Value)}
	}
	return s.doubt == "", nil
}

// findMissing judges a record above the compaction. A compaction leaves all of those, and the newest earlier
// record of each key that existed.
func (s *scan) findMissing(r revision.Record, kv revision.KeyValue, previous int64) string {
	next := s.last.Revision + 1
	switch {
	case r.Revision == next+1:
		return fmt.Sprintf("its database lacks revision %d", next)
	case r.Revision > next:
		return fmt.Sprintf("its database lacks the revisions %d to %d", next, r.Revision-1)
	case r.Revision == next && r.Sub != 0, r.Revision < next && r.Sub != s.last.Sub+1:
		return fmt.Sprintf("its database lacks changes of revision %d", r.Revision)
	case r.Tombstone && previous == 0, kv.Version > previous+1:
		return fmt.Sprintf("its database lacks what %.128q was before revision %d", kv.Key, r.Revision)
	}
	return ""
}
