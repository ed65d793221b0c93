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
	name     []byte
	position int // in the table
	// last is its newest record; live is the newest that was not compacted, unless it was deleted since.
	last, live *record
	// rebuilt is a later change, which the log has made where records may be lost.
	rebuilt *state
	// presumed is a later change, which the log seems to have made where a compaction explains why it has no
	// record, or before the log's revisions are known.
	presumed *state
	// guessedGone means that its newest record has given way to a deletion that is not certain.
	guessedGone bool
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

// add moves the key to its next record. It reports whether that is part of the key's history.
func (k *key) add(r *record, h *history) bool {
	// After a restore to an earlier revision, free pages still have the records that were undone.
	if r.compacted && k.isVouched() && h.vouched.has(r.place()) && !h.isLogged(r) {
		k.last, k.presumed = r, nil
		return false
	}
	k.last, k.live, k.rebuilt, k.presumed = r, r, nil, nil
	k.guessedGone = false
	if r.compacted {
		k.live = nil
	}
	return true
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
		t[i] = key{name: all[i].name, position: i}
	}
	return t
}

// search returns the positions of a range as etcd's API gives it.
func (t keyTable) search(first, end []byte) (from, to int) {
	return SearchRange(len(t), func(i int) []byte { return t[i].name }, first, end)
}

// find returns nil for a key that neither the records nor the log have.
func (t keyTable) find(name []byte) *key {
	from, to := t.search(name, nil)
	if from == to {
		return nil
	}
	return &t[from]
}
