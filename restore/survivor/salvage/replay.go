package salvage

import (
	"bytes"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/revision"
)

// A replay follows the log and the records side by side. A record tells what its request did. Only where
// records may be lost, and after the last one, does the replay decide that itself.
//
// etcd cannot do this. One lost record would make one of its conditions fail, all later revisions would be
// one too low, and so every later condition on them would fail too.
type replay struct {
	*history
	keys    keyTable
	applier *Applier
	// candidates has all keys that exist, and some that did.
	candidates bitSet
	// unrequested has the keys that no entry after the one of their newest record may have changed.
	unrequested bitSet
	// revision has been reached; ahead and pending are the records and anchors after it.
	revision int64
	ahead    []record
	pending  []anchor
	// begins is the index of the first entry whose revision is known, and counting says that it was reached.
	begins   uint64
	counting bool
	// unaligned means that no anchor tells that revision.
	unaligned bool
	// undercounted means that entries after the database's last commit were counted as compacted ones.
	undercounted bool
	// outlastsLog means that the database may have writes after the log's end.
	outlastsLog bool
	// incomplete means that records are lost which the log cannot make again for certain.
	incomplete bool

	leased map[int64][]*key // the keys that have had each lease
	// lifetimes has the last one that each lease was granted, and 0 for those that were revoked.
	lifetimes map[int64]int64

	// included is the index of the last entry that the database is known to include; 0 if there is none.
	included uint64
	// mayBeEarly means that a record since the last anchor may be that of a later entry with the same value.
	mayBeEarly bool

	stretch stretch
	// closed are the stretches in which the log has made as many revisions as they have.
	closed    spans
	undecided Names
}

// A stretch follows the last record that the log was seen to make.
type stretch struct {
	from      int64
	miscount  bool
	guessed   bool // the outcome of one of its requests was not certain
	refusable bool // etcd may have refused one of its writes
	doubts    Names
}

// newReplay needs the index of the last entry that the database is known to include; 0 if there is none.
func newReplay(h *history, log *survey, applied uint64, stored ApplierSettings) *replay {
	r := &replay{
		history: h, keys: newKeyTable(h.records, log), ahead: h.records, pending: h.anchors,
		included: applied, applier: NewApplier(stored, &log.settings),
		leased: map[int64][]*key{}, lifetimes: map[int64]int64{},
	}
	r.candidates = newBitSet(len(r.keys))
	r.unrequested = newBitSet(len(r.keys))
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
		isPart := k.add(next, r.history)
		if isPart {
			r.unrequested.Add(k.position)
		}
		r.noteChange(k, next.keyValue().Lease)
	}
	r.revision = max(r.revision, to)
}

func (r *replay) noteChange(k *key, lease int64) {
	r.candidates.Add(k.position)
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
	if r.acceptsPresumed(k) && !k.presumed.exists && k.found().exists {
		// The best tree may be right: a repeated value can have put the record before the deletion.
		k.guessedGone = k.guessedGone || !k.presumed.certain || k.isVouched()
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
	found, certain := k.found(), k.presumed.certain
	if !k.presumed.exists {
		mayLackDeletion := r.incomplete || k.last == nil || k.last.revision < r.compacted
		return mayLackDeletion && !k.isVouched() || certain && (r.incomplete || !k.presumed.uncounted)
	}
	return r.incomplete && k.presumed.uncounted &&
		(k.last == nil || certain && !bytes.Equal(found.Value, k.presumed.Value))
}

// add applies one entry of the log.
func (r *replay) add(index uint64, request *pb.InternalRaftRequest) {
	if r.unaligned && r.outlastsLog { // its changes could replace later ones
		r.trackLeases(request, r.outcomeOf(index, request))
		return
	}
	r.counting = index >= r.begins
	isAnchor := len(r.pending) > 0 && r.pending[0].index == index
	if isAnchor {
		r.synchronise(r.pending[0].revision - 1)
		r.pending = r.pending[1:]
	}
	if 0 < r.included && r.included < index && r.revision < r.compacted && len(r.pending) == 0 {
		r.undercounted = true
	}
	o := r.outcomeOf(index, request)
	r.markRequested(request)
	hasRecord := len(r.ahead) > 0 && r.ahead[0].revision == r.revision+1
	switch {
	case !r.counting:
		r.presume(o)
	case o.refused && !o.doubtful && !r.inCompacted() && !r.incomplete:
		// a repetition may have made the record
	case hasRecord && r.mayHaveMade(request, &r.ahead[0]):
		r.mayBeEarly = !isAnchor && (r.mayBeEarly || !r.explains(o, &r.ahead[0]))
		r.confirm(o)
	case hasRecord && len(o.writes) > 0: // etcd has refused it, or an earlier entry was counted wrongly
		r.stretch.miscount = true
		r.stretch.doubts.Add(string(o.writes[0].key.name))
		if r.inCompacted() || r.stretchMayLack() {
			r.apply(o.writes, o)
		} else {
			o.refused = true
		}
	case !hasRecord:
		mayRepeat := r.mayBeEarly && len(r.ahead) == 0 && (index <= r.included || r.included == 0)
		o.refusable = o.refusable || mayRepeat && len(o.writes) > 0
		r.decideAlone(request, o)
	}
	r.trackLeases(request, o)
}

// explains reports whether an outcome has certainly made a record.
func (r *replay) explains(o outcome, made *record) bool {
	isSure := !o.refusable && (!o.doubtful || !r.incomplete && !r.inCompacted())
	return isSure && slices.ContainsFunc(o.writes, func(w write) bool {
		return w.key == &r.keys[made.key] && w.state.exists != made.tombstone &&
			bytes.Equal(w.state.Value, made.keyValue().Value)
	})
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
		unrecorded := slices.DeleteFunc(o.writes, func(w write) bool {
			return w.key.last != nil && w.key.last.revision == r.revision
		})
		if len(unrecorded) > 0 && r.mayBeEarly && r.revision > r.compacted {
			r.undecided.Add(string(unrecorded[0].key.name))
		}
		r.apply(unrecorded, o)
	}
	passed := revisions(r.stretch.from, r.revision)
	if !r.stretch.miscount {
		r.closed.add(passed)
	}
	// A refused write and a missed one would also give the right count.
	if r.gaps.overlaps(passed) && (r.stretch.miscount || r.stretch.refusable && r.incomplete) {
		r.undecided.join(r.stretch.doubts)
	}
	r.stretch = stretch{from: r.revision + 1}
}

// decideAlone applies an entry whose revision, if it made one, has no record.
func (r *replay) decideAlone(request *pb.InternalRaftRequest, o outcome) {
	if o.doubtful && r.incomplete || o.refusable && len(o.writes) > 0 {
		r.stretch.doubts.Add(string(firstKey(request, o)))
	}
	if len(o.writes) == 0 {
		return
	}
	r.stretch.refusable = r.stretch.refusable || o.refusable
	r.stretch.guessed = r.stretch.guessed || o.refusable || o.doubtful && r.incomplete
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
	next.ModRevision, next.earliest, next.uncounted = revision, revision, !r.counting
	next.certain = o.certain && !o.refusable
	// It may also have failed, and left the key at any revision that it can have had.
	if r.stretch.guessed || r.inCompacted() {
		next.earliest = min(revision, max(w.state.earliest, o.demanded)+1)
	}
	if next.exists && next.CreateRevision == 0 {
		next.CreateRevision = revision
	}
	r.noteChange(w.key, next.Lease)
	return &next
}

func (r *replay) trackLeases(request *pb.InternalRaftRequest, o outcome) {
	switch {
	case o.refused:
	case request.GetLeaseGrant() != nil:
		r.lifetimes[request.GetLeaseGrant().GetID()] = max(request.GetLeaseGrant().GetTTL(), 1)
	case request.GetLeaseRevoke() != nil:
		r.lifetimes[request.GetLeaseRevoke().GetID()] = 0
	}
}

// finish passes the records that the log does not reach.
func (r *replay) finish() {
	r.advance(r.newest())
	r.counting = true
	// A branch from before its last children makes their records look compacted. The log knows better.
	for i := range r.keys {
		k := &r.keys[i]
		if k.live == nil && k.last != nil && r.unrequested.Has(i) && r.isLogged(k.last) && !r.outlastsLog {
			k.live = k.last
		}
	}
	r.undecided.join(r.stretch.doubts)
	r.settleLeases()
}

// settleLeases corrects the lifetimes where etcd may have refused the last grant or revocation.
func (r *replay) settleLeases() {
	for _, id := range slices.Sorted(maps.Keys(r.lifetimes)) {
		switch exists := r.applier.HasLease(id); {
		case exists == No:
			r.lifetimes[id] = 0
		case exists == Maybe:
			r.undecided.Add(fmt.Sprintf("lease %x", uint64(id)))
		case r.lifetimes[id] == 0: // the database has it
			delete(r.lifetimes, id)
		}
	}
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

// An outcome is what a request does to the keys as the replay has them.
type outcome struct {
	writes []write
	// demanded is the highest revision that a condition has shown to exist.
	demanded int64
	// doubtful means that a lost record would have changed it.
	doubtful bool
	// certain means that it had no condition, or only such that demanded a revision and got it.
	certain bool
	// refused means that etcd has answered with an error, and refusable that it may have.
	refused, refusable bool
}

// A write has the state that its key gets, without the revisions.
type write struct {
	key   *key
	state state
}

func (r *replay) outcomeOf(index uint64, request *pb.InternalRaftRequest) outcome {
	v := view{replay: r, outcome: outcome{certain: true}}
	applied := r.applier.Apply(index, request, &v)
	o := v.outcome
	o.refused = applied.Accepted == No
	o.refusable = applied.Accepted == Maybe
	revoked := request.GetLeaseRevoke().GetID()
	for _, k := range r.leased[revoked] {
		now := r.stateOf(k)
		if !o.refused && now.exists && now.Lease == revoked {
			o.writes = append(o.writes, write{key: k})
		}
	}
	for _, op := range applied.Writes {
		deletion := op.GetRequestDeleteRange()
		if deletion == nil {
			o.writes = append(o.writes, r.put(op.GetRequestPut())...)
			continue
		}
		for k := range r.existing(deletion.GetKey(), deletion.GetRangeEnd()) {
			o.writes = append(o.writes, write{key: k})
		}
	}
	return o
}

// put returns no write if the log has changed since its first reading.
func (r *replay) put(p *pb.PutRequest) []write {
	k := r.keys.find(p.GetKey())
	if k == nil {
		return nil
	}
	next := r.stateOf(k)
	if !p.GetIgnoreValue() {
		next.Value = p.GetValue()
	}
	if !p.GetIgnoreLease() {
		next.Lease = p.GetLease()
	}
	next.Key, next.exists = k.name, true
	next.Version++
	return []write{{k, next}}
}

// existing yields the keys of a range that exist. A queue has far more that once did.
func (r *replay) existing(first, end []byte) iter.Seq[*key] {
	return func(yield func(*key) bool) {
		for i := range r.candidates.Within(r.keys.search(first, end)) {
			k := &r.keys[i]
			if r.isGone(k) {
				r.candidates.Remove(i)
			} else if r.stateOf(k).exists && !yield(k) {
				return
			}
		}
	}
}

// isGone reports whether a key cannot exist again before its next change.
func (r *replay) isGone(k *key) bool { return !k.passing().exists && !r.settled(k).exists }

// A view answers for one request from the replay's keys, and notes how far a lost record would matter.
type view struct {
	replay  *replay
	outcome outcome
}

// Holds implements [KeyView].
func (v *view) Holds(c *pb.Compare) Answer {
	r, k := v.replay, v.replay.keys.find(c.GetKey())
	if k != nil && DemandedRevision(c) > 0 {
		return AnswerOf(r.hasRevision(k, DemandedRevision(c), &v.outcome))
	}
	v.outcome.doubtful, v.outcome.certain = true, false
	return AnswerOf(ConditionHolds(c, func(yield func(revision.KeyValue) bool) {
		for k := range r.existing(c.GetKey(), c.GetRangeEnd()) {
			if !yield(r.stateOf(k).KeyValue) {
				return
			}
		}
	}))
}

// Exists implements [KeyView].
func (v *view) Exists(name []byte) Answer {
	k := v.replay.keys.find(name)
	v.outcome.certain = v.outcome.certain && !v.replay.inCompacted()
	return AnswerOf(k != nil && v.replay.stateOf(k).exists)
}

// Revision implements [KeyView]. Only outside the compacted part is every revision counted.
func (v *view) Revision() (least, most int64) {
	r := v.replay
	switch {
	case r.unaligned || r.inCompacted():
		return 0, math.MaxInt64
	case r.stretch.guessed:
		return r.stretch.from - 1, math.MaxInt64
	}
	return r.revision, r.revision
}

// hasRevision takes a condition as evidence: a client has seen the key at the revision that it demands. If
// that record may be lost, the key had it.
func (r *replay) hasRevision(k *key, demanded int64, o *outcome) bool {
	now := r.stateOf(k)
	exact := now.exists && now.ModRevision == demanded
	inferred := demanded > now.ModRevision && demanded < mostRevision && r.mayHaveMissed(demanded) ||
		now.exists && now.earliest <= demanded && demanded < now.ModRevision
	if exact || inferred {
		o.demanded = max(o.demanded, demanded)
	}
	o.doubtful, o.certain = o.doubtful || !exact, o.certain && (exact || inferred)
	return exact || inferred
}

// mayHaveMade reports whether a request can have made a record, whatever its conditions.
func (r *replay) mayHaveMade(request *pb.InternalRaftRequest, made *record) bool {
	if request.GetLeaseRevoke() != nil {
		return made.tombstone && r.stateOf(&r.keys[made.key]).Lease == request.GetLeaseRevoke().GetID()
	}
	kv := made.keyValue()
	for op := range Operations(TransactionOf(request)) {
		deletion := op.GetRequestDeleteRange()
		if made.tombstone && InRange(kv.Key, deletion.GetKey(), deletion.GetRangeEnd()) ||
			!made.tombstone && PutMayGive(op.GetRequestPut(), kv) {
			return true
		}
	}
	return false
}

// markRequested marks the keys that a request may change, whatever its conditions.
func (r *replay) markRequested(request *pb.InternalRaftRequest) {
	revoked := request.GetLeaseRevoke().GetID()
	for _, k := range r.leased[revoked] {
		r.unrequested.Remove(k.position)
	}
	if revoked != 0 { // clients can use one ID again and again
		r.leased[revoked] = slices.DeleteFunc(r.leased[revoked], r.isGone)
	}
	for op := range Operations(TransactionOf(request)) {
		first, end := op.GetRequestDeleteRange().GetKey(), op.GetRequestDeleteRange().GetRangeEnd()
		if op.GetRequestPut() != nil {
			first = op.GetRequestPut().GetKey()
		}
		for i := range r.unrequested.Within(r.keys.search(first, end)) {
			r.unrequested.Remove(i)
		}
	}
}
