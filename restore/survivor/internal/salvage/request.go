package salvage

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// An outcome is what a request does to the keys as the replay has them. It follows server/v3 etcdserver/txn:
// all conditions see the state before the request, and an error changes nothing.
type outcome struct {
	writes []write
	// demanded is the highest revision that a condition has shown to exist.
	demanded int64
	// doubtful means that a lost record would have changed it.
	doubtful bool
	// certain means that it had no condition, or only such that demanded a revision and got it.
	certain bool
	failed  bool
}

// A write has the state that its key gets, without the revisions.
type write struct {
	key   *key
	state state
}

func (r *replay) outcomeOf(request *pb.InternalRaftRequest) outcome {
	o := outcome{certain: true}
	revoked := request.GetLeaseRevoke()
	for _, k := range r.leased[revoked.GetID()] {
		now := r.stateOf(k)
		if now.exists && now.Lease == revoked.GetID() {
			o.writes = append(o.writes, write{key: k})
		}
	}
	r.decide(transactionOf(request), &o)
	if o.failed {
		o.writes = nil
	}
	return o
}

func (r *replay) decide(t *pb.TxnRequest, o *outcome) {
	branch := t.GetSuccess()
	if slices.ContainsFunc(t.GetCompare(), func(c *pb.Compare) bool { return !r.holds(c, o) }) {
		branch = t.GetFailure()
	}
	for _, op := range branch {
		switch {
		case op.GetRequestPut() != nil:
			r.put(op.GetRequestPut(), o)
		case op.GetRequestDeleteRange() != nil:
			keys := r.keys.deletedBy(op.GetRequestDeleteRange())
			for i := range keys {
				if r.stateOf(&keys[i]).exists {
					o.writes = append(o.writes, write{key: &keys[i]})
				}
			}
		case op.GetRequestTxn() != nil:
			r.decide(op.GetRequestTxn(), o)
		}
	}
}

func (r *replay) put(p *pb.PutRequest, o *outcome) {
	keys := r.keys.within(p.GetKey(), nil)
	if len(keys) == 0 { // the log has changed since its first reading
		o.failed = true
		return
	}
	next := r.stateOf(&keys[0])
	if !next.exists && (p.GetIgnoreValue() || p.GetIgnoreLease()) || r.revoked[p.GetLease()] {
		o.failed = true
	}
	if !p.GetIgnoreValue() {
		next.Value = p.GetValue()
	}
	if !p.GetIgnoreLease() {
		next.Lease = p.GetLease()
	}
	next.Key, next.exists = keys[0].name, true
	next.Version++
	o.writes = append(o.writes, write{&keys[0], next})
}

func (r *replay) holds(c *pb.Compare, o *outcome) bool {
	keys := r.keys.within(c.GetKey(), c.GetRangeEnd())
	demanded := c.GetModRevision()
	if c.GetTarget() == pb.Compare_MOD && c.GetResult() == pb.Compare_EQUAL && demanded > 0 &&
		len(keys) == 1 && len(c.GetRangeEnd()) == 0 {
		return r.hasRevision(&keys[0], demanded, o)
	}
	o.doubtful, o.certain = true, false
	found := false
	for i := range keys {
		now := r.stateOf(&keys[i])
		if now.exists && !satisfies(now, c) {
			return false
		}
		found = found || now.exists
	}
	return found || c.GetTarget() != pb.Compare_VALUE && satisfies(state{}, c)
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

func satisfies(s state, c *pb.Compare) bool {
	var result int
	switch c.GetTarget() {
	case pb.Compare_VALUE:
		result = bytes.Compare(s.Value, c.GetValue())
	case pb.Compare_CREATE:
		result = cmp.Compare(s.CreateRevision, c.GetCreateRevision())
	case pb.Compare_MOD:
		result = cmp.Compare(s.ModRevision, c.GetModRevision())
	case pb.Compare_VERSION:
		result = cmp.Compare(s.Version, c.GetVersion())
	case pb.Compare_LEASE:
		result = cmp.Compare(s.Lease, c.GetLease())
	}
	switch c.GetResult() {
	case pb.Compare_NOT_EQUAL:
		return result != 0
	case pb.Compare_GREATER:
		return result > 0
	case pb.Compare_LESS:
		return result < 0
	}
	return result == 0
}

// mayHaveMade reports whether a request can have made a record, whatever its conditions.
func (r *replay) mayHaveMade(request *pb.InternalRaftRequest, made *record) bool {
	if request.GetLeaseRevoke() != nil {
		return made.tombstone && r.stateOf(&r.keys[made.key]).Lease == request.GetLeaseRevoke().GetID()
	}
	return mayWrite(request, made)
}

// mayWrite is mayHaveMade for the requests that name their keys.
func mayWrite(request *pb.InternalRaftRequest, made *record) bool {
	kv := made.keyValue()
	for op := range operations(transactionOf(request)) {
		put, deletion := op.GetRequestPut(), op.GetRequestDeleteRange()
		if made.tombstone && inRange(kv.Key, deletion.GetKey(), deletion.GetRangeEnd()) ||
			!made.tombstone && inRange(kv.Key, put.GetKey(), nil) &&
				(put.GetIgnoreValue() || bytes.Equal(put.GetValue(), kv.Value)) {
			return true
		}
	}
	return false
}

func (t keyTable) deletedBy(d *pb.DeleteRangeRequest) keyTable {
	return t.within(d.GetKey(), d.GetRangeEnd())
}

func inRange(name, first, end []byte) bool {
	return len(first) > 0 && len(keyTable{{name: name}}.within(first, end)) > 0
}

// markRequested marks the keys that a request may change, whatever its conditions.
func (r *replay) markRequested(request *pb.InternalRaftRequest) {
	for _, k := range r.leased[request.GetLeaseRevoke().GetID()] {
		k.requested = true
	}
	for op := range operations(transactionOf(request)) {
		keys := r.keys.within(op.GetRequestPut().GetKey(), nil)
		if op.GetRequestDeleteRange() != nil {
			keys = r.keys.deletedBy(op.GetRequestDeleteRange())
		}
		for i := range keys {
			keys[i].requested = true
		}
	}
}
