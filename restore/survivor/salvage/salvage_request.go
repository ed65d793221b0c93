package salvage

import (
	"iter"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/revision"
)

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
