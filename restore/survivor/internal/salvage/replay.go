package salvage

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A replay follows the log and the records side by side. A record tells what its request did. Only where
// records may be lost, and after the last one, does the replay decide that itself.
//
// etcd cannot do this. One lost record would make one of its conditions fail, all later revisions would be
// one too low, and so every later condition on them would fail too.
type replay struct {
	*history
	keys keyTable
	// revision has been reached; ahead and pending are the records and anchors after it.
	revision int64
	ahead    []record
	pending  []anchor
	// begins is the index of the first entry whose revision is known, and counting says that it was reached.
	begins   uint64
	counting bool
	// unaligned means that no anchor tells that revision.
	unaligned bool
	// outlastsLog means that the database may have writes after the log's end.
	outlastsLog bool
	// incomplete means that records are lost which the log cannot make again for certain.
	incomplete bool
	// refusable means that etcd may have refused a write for its permissions or an alarm.
	refusable bool

	leased  map[int64][]*key // the keys that have had each lease
	revoked map[int64]bool

	stretch stretch
	// closed are the stretches in which the log has made as many revisions as they have.
	closed    spans
	undecided Names
}

// A stretch follows the last record that the log was seen to make.
type stretch struct {
	from     int64
	miscount bool
	guessed  bool // the outcome of one of its requests was not certain
	doubts   Names
}

// newReplay needs the index of the last entry that the database is known to include; 0 if there is none.
func newReplay(h *history, log *survey, applied uint64, refusable bool) *replay {
	r := &replay{
		history: h, keys: newKeyTable(h.records, log), ahead: h.records, pending: h.anchors,
		refusable: refusable, leased: map[int64][]*key{}, revoked: map[int64]bool{},
	}
	start := h.newest()
	r.begins, r.unaligned, r.outlastsLog = applied+1, len(h.anchors) == 0, log.short
	if !r.unaligned {
		start, r.begins = h.anchors[0].revision-1, h.anchors[0].index
	}
	r.incomplete = r.unaligned || h.gaps.overlaps(revisions(0, max(start, h.compacted)))
	r.advance(start)
	r.stretch.from = start + 1
	return r
}

// advance passes the records up to a revision.
func (r *replay) advance(to int64) {
	for ; len(r.ahead) > 0 && r.ahead[0].revision <= to; r.ahead = r.ahead[1:] {
		next := &r.ahead[0]
		k := &r.keys[next.key]
		k.add(next, r.history)
		r.noteLease(k, next.keyValue().Lease)
	}
	r.revision = max(r.revision, to)
}

func (r *replay) noteLease(k *key, lease int64) {
	keys := r.leased[lease]
	if lease != 0 && (len(keys) == 0 || keys[len(keys)-1] != k) {
		r.leased[lease] = append(keys, k)
	}
}

// inCompacted reports whether the states that requests met may have been compacted since.
func (r *replay) inCompacted() bool { return !r.counting || r.revision < r.compacted }

func (r *replay) mayHaveMissed(revision int64) bool {
	return r.inCompacted() || r.incomplete && r.mayLack(revision)
}

func (r *replay) stateOf(k *key) state {
	if r.inCompacted() {
		return k.passing()
	}
	return r.settled(k)
}

// settled returns the state of a key that has no further change in the compacted part of the history.
func (r *replay) settled(k *key) state {
	if r.acceptsPresumed(k) {
		return *k.presumed
	}
	return k.found()
}

// acceptsPresumed reports whether the log's last change of a key outweighs its records.
func (r *replay) acceptsPresumed(k *key) bool {
	if k.presumed == nil {
		return false
	}
	found, certain := k.found(), k.presumed.certain && !r.refusable
	if !k.presumed.exists {
		return !k.isVouched() || certain && (r.incomplete || !k.presumed.uncounted)
	}
	return r.incomplete && k.presumed.uncounted &&
		(k.last == nil || certain && !bytes.Equal(found.Value, k.presumed.Value))
}

// add applies one entry of the log.
func (r *replay) add(index uint64, request *pb.InternalRaftRequest) {
	r.counting = index >= r.begins
	if len(r.pending) > 0 && r.pending[0].index == index {
		r.synchronise(r.pending[0].revision - 1)
		r.pending = r.pending[1:]
	}
	o := r.outcomeOf(request)
	r.markRequested(request)
	hasRecord := len(r.ahead) > 0 && r.ahead[0].revision == r.revision+1
	switch {
	case !r.counting:
		r.presume(o)
	case hasRecord && r.mayHaveMade(request, &r.ahead[0]):
		r.confirm(o)
	case hasRecord && len(o.writes) > 0: // etcd has refused it, or an earlier entry was counted wrongly
		r.stretch.miscount = true
		r.stretch.doubts.Add(string(o.writes[0].key.name))
		if r.inCompacted() || r.stretchMayLack() {
			r.apply(o.writes, o)
		}
	case !hasRecord:
		r.decideAlone(request, o)
	}
	r.trackLeases(request)
}

func (r *replay) synchronise(revision int64) {
	r.stretch.miscount = r.stretch.miscount || r.revision != revision
	r.advance(revision)
}

// presume notes the changes of an entry whose revision is unknown, with the lowest that it can have.
func (r *replay) presume(o outcome) {
	for _, w := range o.writes {
		w.key.presumed = r.stamp(w, max(o.demanded, w.key.passing().ModRevision)+1, o)
	}
}

// confirm passes the records that an entry has made, and adds those of its changes that have none.
func (r *replay) confirm(o outcome) {
	first := &r.keys[r.ahead[0].key]
	r.advance(r.revision + 1)
	if slices.ContainsFunc(o.writes, func(w write) bool { return w.key == first }) {
		r.apply(slices.DeleteFunc(o.writes, func(w write) bool {
			return w.key.last != nil && w.key.last.revision == r.revision
		}), o)
	}
	passed := revisions(r.stretch.from, r.revision)
	if !r.stretch.miscount {
		r.closed.add(passed)
	}
	// A refused write and a missed one would also give the right count.
	if r.gaps.overlaps(passed) && (r.stretch.miscount || r.refusable && r.incomplete) {
		r.undecided.join(r.stretch.doubts)
	}
	r.stretch = stretch{from: r.revision + 1}
}

// decideAlone applies an entry whose revision, if it made one, has no record.
func (r *replay) decideAlone(request *pb.InternalRaftRequest, o outcome) {
	if o.doubtful && r.incomplete || r.refusable && len(o.writes) > 0 {
		r.stretch.doubts.Add(string(firstKey(request, o)))
	}
	if len(o.writes) == 0 {
		return
	}
	r.stretch.guessed = r.stretch.guessed || r.refusable || o.doubtful && r.incomplete
	if r.unaligned { // only the conditions tell how far the revisions went
		r.revision = max(r.revision, o.demanded)
	}
	r.revision++
	r.apply(o.writes, o)
}

func firstKey(request *pb.InternalRaftRequest, o outcome) []byte {
	if len(o.writes) > 0 {
		return o.writes[0].key.name
	}
	for _, c := range request.GetTxn().GetCompare() {
		return c.GetKey()
	}
	return nil
}

// stretchMayLack reports whether a record may be lost between the last one and the next. Where it was, only
// an exact count would tell.
func (r *replay) stretchMayLack() bool {
	between := revisions(r.stretch.from, r.revision)
	if len(r.ahead) > 0 {
		between.end = later(between.end, r.ahead[0].place())
	}
	return between.first.before(between.end) && r.gaps.overlaps(between)
}

// apply gives writes the revision that has been reached.
func (r *replay) apply(writes []write, o outcome) {
	lost := r.revision > r.compacted || r.stretchMayLack()
	for _, w := range writes {
		next := r.stamp(w, r.revision, o)
		if lost {
			w.key.rebuilt, w.key.presumed = next, nil
		} else {
			w.key.presumed = next
		}
	}
}

func (r *replay) stamp(w write, revision int64, o outcome) *state {
	next := w.state
	next.ModRevision, next.earliest, next.certain, next.uncounted = revision, revision, o.certain, !r.counting
	// It may also have failed, and left the key at any revision that it can have had.
	if r.stretch.guessed || r.inCompacted() {
		next.earliest = min(revision, max(w.state.earliest, o.demanded)+1)
	}
	if next.exists && next.CreateRevision == 0 {
		next.CreateRevision = revision
	}
	r.noteLease(w.key, next.Lease)
	return &next
}

func (r *replay) trackLeases(request *pb.InternalRaftRequest) {
	switch {
	case request.GetLeaseGrant() != nil:
		delete(r.revoked, request.GetLeaseGrant().GetID())
	case request.GetLeaseRevoke().GetID() != 0:
		r.revoked[request.GetLeaseRevoke().GetID()] = true
	}
}

// finish passes the records that the log does not reach.
func (r *replay) finish() {
	r.advance(r.newest())
	r.counting = true
	// A branch from before its last children makes their records look compacted. The log knows better.
	for i := range r.keys {
		k := &r.keys[i]
		if k.live == nil && k.last != nil && !k.requested && r.isLogged(k.last) && !r.outlastsLog {
			k.live = k.last
		}
	}
	r.undecided.join(r.stretch.doubts)
}

// missing returns the gaps that the log has not closed.
func (r *replay) missing() (all spans) {
	for _, gap := range r.gaps {
		for _, open := range r.closed.gaps(gap) {
			all.add(open)
		}
	}
	return all
}
