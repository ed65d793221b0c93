package audit

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// recentWrites bounds what is kept of each kind. A power cut harms the last commits.
const recentWrites = 4096

// Writes has what the recent requests of a log say about their keys. The zero value is an empty log.
//
// A log has requests, not their results. So a request only says what its key cannot be, whatever the result.
type Writes struct {
	keys map[string]keyClaims
	// replaced has the revisions that conditional writes have demanded. No key can still be at one of them.
	replaced map[keyRevision]moment
	asked    values
	now      moment
	// Requests up to these indexes may have been refused, or their keys may have expired since.
	refusable, expirable uint64
}

// A moment is a write's place in the log.
type moment struct {
	index  uint64
	number int // among all writes; a transaction can have many
}

type keyRevision struct {
	key      uint64 // its sum
	modified int64
}

// keyClaims follow from the requests for one key.
type keyClaims struct {
	last moment
	// value is the sum of what the last request has put; 0 if that is nothing.
	value uint64
	// The last request has certainly set that value, or deleted the key.
	hasValue, isAbsent bool
	// created is the index of a request after which the key existed, and no other could delete it; or 0.
	created uint64
}

// A condition decides whether a write is applied.
type condition struct {
	always bool
	// known is set for a condition on the key's own revision, which is 0 for an absent key.
	known    bool
	modified int64
}

// Add notes the request of a log entry that the database includes. Indexes must ascend.
func (w *Writes) Add(index uint64, request []byte) {
	var r pb.InternalRaftRequest
	err := proto.Unmarshal(request, &r)
	w.now.index = index
	switch {
	case err != nil: // a request of the v2 API
	case r.GetPut() != nil:
		w.addPut(r.GetPut(), condition{always: true})
	case r.GetDeleteRange() != nil:
		w.addDelete(r.GetDeleteRange(), condition{always: true})
	case r.GetTxn() != nil:
		w.addTxn(r.GetTxn(), conditionOf(r.GetTxn()))
	case r.GetLeaseRevoke() != nil:
		w.expirable = index
	case r.GetAuthDisable() != nil, r.GetAlarm().GetAction() == pb.AlarmRequest_DEACTIVATE:
		w.refusable = index
	}
}

func (w *Writes) addPut(p *pb.PutRequest, when condition) {
	asked := put{key: sum(p.GetKey()), value: sum(p.GetValue()), replaces: when.modified}
	if p.GetIgnoreValue() {
		asked.value = unchanged
	}
	w.asked.add(asked)
	var claims keyClaims
	if len(p.GetValue()) > 0 {
		claims.value = asked.value
	}
	if p.GetLease() != 0 || p.GetIgnoreLease() || p.GetIgnoreValue() { // it can fail, and its key can expire
		w.set(p.GetKey(), claims, condition{})
		return
	}
	claims.hasValue, claims.created = when.always, w.keys[string(p.GetKey())].created
	if when.always || when.known && when.modified == 0 {
		claims.created = w.now.index
	}
	w.set(p.GetKey(), claims, when)
}

func (w *Writes) addDelete(d *pb.DeleteRangeRequest, when condition) {
	if len(d.GetRangeEnd()) > 0 {
		first, end := string(d.GetKey()), string(d.GetRangeEnd())
		maps.DeleteFunc(w.keys, func(key string, _ keyClaims) bool { return first <= key && (key < end || end == "\x00") })
		return
	}
	w.set(d.GetKey(), keyClaims{isAbsent: when.always}, when)
}

func (w *Writes) addTxn(t *pb.TxnRequest, when condition) {
	for _, op := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		switch {
		case op.GetRequestPut() != nil:
			w.addPut(op.GetRequestPut(), when)
		case op.GetRequestDeleteRange() != nil:
			w.addDelete(op.GetRequestDeleteRange(), when)
		case op.GetRequestTxn() != nil:
			w.addTxn(op.GetRequestTxn(), condition{})
		}
		when = condition{} // it was that of the first operation
	}
}

// conditionOf knows transactions as Kubernetes sends them: one write, on condition of its key's revision.
func conditionOf(t *pb.TxnRequest) condition {
	if len(t.GetCompare()) != 1 || len(t.GetSuccess()) != 1 {
		return condition{}
	}
	c, op := t.GetCompare()[0], t.GetSuccess()[0]
	sameKey := bytes.Equal(c.GetKey(), op.GetRequestPut().GetKey()) ||
		bytes.Equal(c.GetKey(), op.GetRequestDeleteRange().GetKey())
	switch {
	case !sameKey, c.GetResult() != pb.Compare_EQUAL, len(c.GetRangeEnd()) > 0:
	case c.GetTarget() == pb.Compare_MOD:
		return condition{known: true, modified: c.GetModRevision()}
	case c.GetTarget() == pb.Compare_CREATE && c.GetCreateRevision() == 0,
		c.GetTarget() == pb.Compare_VERSION && c.GetVersion() == 0:
		return condition{known: true}
	}
	return condition{}
}

func (w *Writes) set(key []byte, claims keyClaims, when condition) {
	if w.keys == nil {
		w.keys, w.replaced = map[string]keyClaims{}, map[keyRevision]moment{}
	}
	w.now.number++
	claims.last = w.now
	w.keys[string(key)] = claims
	if when.modified > 0 {
		w.replaced[keyRevision{sum(key), when.modified}] = w.now
	}
	isOld := func(m moment) bool { return m.number+recentWrites < w.now.number }
	if len(w.keys) > 2*recentWrites {
		maps.DeleteFunc(w.keys, func(_ string, c keyClaims) bool { return isOld(c.last) })
	}
	if len(w.replaced) > 2*recentWrites {
		maps.DeleteFunc(w.replaced, func(_ keyRevision, m moment) bool { return isOld(m) })
	}
}

func (w *Writes) has(key []byte) bool {
	_, found := w.keys[string(key)]
	return found
}

// compare finds the newest write that a database lacks. Unless all writes were permitted, it finds none.
func (w *Writes) compare(current map[string]keyState, permitted bool) (r Report) {
	var newest uint64
	for key, claims := range w.keys {
		state := current[key]
		if !permitted || claims.last.index < w.refusable {
			continue
		}
		r.Compared++
		lost := w.lostWrite(key, claims, state)
		if lost > max(newest, w.refusable) {
			newest = lost
			r.Doubt = fmt.Sprintf("its database lacks the write to %.128q at index %d of its log", key, lost)
		}
	}
	return r
}

// lostWrite returns the index of a request that contradicts a key's state, or 0.
func (w *Writes) lostWrite(key string, claims keyClaims, state keyState) uint64 {
	exists := state.modified != 0
	switch {
	case claims.hasValue && (!exists || claims.value != 0 && state.value != claims.value),
		claims.isAbsent && exists:
		return claims.last.index
	case !exists && claims.created > w.expirable:
		return claims.created
	}
	return w.replaced[keyRevision{sum([]byte(key)), state.modified}].index
}
