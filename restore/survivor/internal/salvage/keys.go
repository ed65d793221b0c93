package salvage

import (
	"bytes"
	"slices"

	"etcd-steward/backup/revision"
)

// A state is what a key is after a change. ModRevision is also set for a deletion.
type state struct {
	revision.KeyValue
	exists bool
	// certain means that the request had no condition, or demanded a revision that the key had reached.
	certain bool
	// earliest is the lowest that ModRevision can really be, where the log's revisions may be miscounted.
	earliest int64
	// uncounted means that the change is from before the log's first known revision.
	uncounted bool
}

// A key has what records and log say about it, up to the revision that the replay has reached.
type key struct {
	name []byte
	// last is its newest record; live is the newest that was not compacted, unless it was deleted since.
	last, live *record
	// rebuilt is a later change, which the log has made where records may be lost.
	rebuilt *state
	// presumed is a later change, which the log seems to have made where a compaction explains why it has no
	// record, or before the log's revisions are known.
	presumed *state
	// requested means that an entry after the one of its newest record may have changed it.
	requested bool
}

func stateOfRecord(r *record) state {
	if r == nil {
		return state{}
	}
	if r.tombstone {
		return state{KeyValue: revision.KeyValue{ModRevision: r.revision}}
	}
	return state{KeyValue: r.keyValue(), exists: true, earliest: r.revision}
}

// passing returns the key's state within the compacted part of the history, as far as that is known.
func (k *key) passing() state {
	switch {
	case k.presumed != nil:
		return *k.presumed
	case k.rebuilt != nil:
		return *k.rebuilt
	}
	return stateOfRecord(k.last)
}

// found returns the key's state without what is only presumed.
func (k *key) found() state {
	switch {
	case k.rebuilt != nil:
		return *k.rebuilt
	case k.live == nil && k.last != nil:
		return state{KeyValue: revision.KeyValue{ModRevision: k.last.revision}}
	}
	return stateOfRecord(k.live)
}

// isVouched reports whether the best tree has the key's state.
func (k *key) isVouched() bool { return k.rebuilt == nil && k.live != nil && k.live.origin == mainTree }

// add moves the key to its next record.
func (k *key) add(r *record, h *history) {
	// After a restore to an earlier revision, free pages still have the records that were undone.
	if r.compacted && k.isVouched() && h.vouched.has(r.place()) && !h.isLogged(r) {
		k.last, k.presumed = r, nil
		return
	}
	k.last, k.live, k.rebuilt, k.presumed, k.requested = r, r, nil, nil, false
	if r.compacted {
		k.live = nil
	}
}

// A keyTable has all keys of the records and the log, in order.
type keyTable []key

// newKeyTable also tells each record its key.
func newKeyTable(records []record, log *survey) keyTable {
	type mention struct {
		name   []byte
		record *record
	}
	all := make([]mention, 0, len(records)+len(log.keys))
	for i := range records {
		all = append(all, mention{records[i].keyValue().Key, &records[i]})
	}
	for name := range log.keys {
		all = append(all, mention{name: []byte(name)})
	}
	slices.SortFunc(all, func(a, b mention) int { return bytes.Compare(a.name, b.name) })
	count := 0
	for _, m := range all {
		if count == 0 || !bytes.Equal(m.name, all[count-1].name) {
			all[count].name = m.name
			count++
		}
		if m.record != nil {
			m.record.key = int32(count - 1)
		}
	}
	t := make(keyTable, count)
	for i := range t {
		t[i].name = all[i].name
	}
	return t
}

// within returns the keys of a range as etcd's API gives it: without an end it is one key, and an end of one
// zero byte is no limit.
func (t keyTable) within(name, end []byte) keyTable {
	search := func(name []byte) (int, bool) {
		return slices.BinarySearchFunc(t, name, func(k key, name []byte) int {
			return bytes.Compare(k.name, name)
		})
	}
	from, found := search(name)
	switch {
	case len(end) == 0 && found:
		return t[from : from+1]
	case len(end) == 0:
		return nil
	case bytes.Equal(end, []byte{0}):
		return t[from:]
	}
	to, _ := search(end)
	return t[from:max(from, to)]
}
