package audit

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// recentKeys bounds the keys whose last write is kept. A power cut harms the last commits.
const recentKeys = 4096

// Writes has the last write to each recent key of a log. The zero value is an empty log.
//
// A log has requests, not their results. So a write only says what its key cannot be, whatever the result
// was.
type Writes struct {
	last  map[string]write
	count int
	asked values
	// Requests up to these indexes may have been refused, or their keys may have expired since.
	refusable, expirable uint64
}

type write struct {
	index  uint64
	number int // among all writes; a transaction can have many
	rule   rule
	// modified is the revision that a conditional write has asked of its key.
	modified int64
	// value is the sum of what a put has asked for.
	value uint64
}

type rule int

const (
	anyState   rule = iota // the write may have failed for a reason that the log does not show
	hasValue               // after a put
	isAbsent               // after a deletion
	exists                 // after a put on condition that the key is absent
	hasChanged             // after a write on condition of the key's revision
)

// Add notes the request of a log entry that the database includes. Indexes must ascend.
func (w *Writes) Add(index uint64, request []byte) {
	var r pb.InternalRaftRequest
	err := proto.Unmarshal(request, &r)
	switch {
	case err != nil: // a request of the v2 API
	case r.GetPut() != nil:
		w.addPut(r.GetPut(), write{index: index, rule: hasValue})
	case r.GetDeleteRange() != nil:
		w.addDelete(r.GetDeleteRange(), write{index: index, rule: isAbsent})
	case r.GetTxn() != nil:
		w.addTxn(r.GetTxn(), conditionOf(index, r.GetTxn()))
	case r.GetLeaseRevoke() != nil:
		w.expirable = index
	case r.GetAuthDisable() != nil, r.GetAlarm().GetAction() == pb.AlarmRequest_DEACTIVATE:
		w.refusable = index
	}
}

func (w *Writes) addPut(p *pb.PutRequest, as write) {
	asked := put{key: sum(p.GetKey()), value: sum(p.GetValue()), replaces: as.modified}
	if p.GetIgnoreValue() {
		asked.value = unchanged
	}
	w.asked.add(asked)
	if p.GetLease() != 0 || p.GetIgnoreLease() || p.GetIgnoreValue() {
		as.rule = anyState
	}
	if len(p.GetValue()) > 0 {
		as.value = sum(p.GetValue())
	}
	w.set(p.GetKey(), as)
}

func (w *Writes) addDelete(d *pb.DeleteRangeRequest, as write) {
	if len(d.GetRangeEnd()) > 0 {
		clear(w.last)
		return
	}
	if as.rule == exists {
		as.rule = anyState
	}
	w.set(d.GetKey(), as)
}

func (w *Writes) addTxn(t *pb.TxnRequest, as write) {
	// The other branch comes last: if it writes to the same key, that can have any state.
	for i, op := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		if i > 0 {
			as = write{index: as.index}
		}
		switch {
		case op.GetRequestPut() != nil:
			w.addPut(op.GetRequestPut(), as)
		case op.GetRequestDeleteRange() != nil:
			w.addDelete(op.GetRequestDeleteRange(), as)
		case op.GetRequestTxn() != nil:
			w.addTxn(op.GetRequestTxn(), write{index: as.index})
		}
	}
}

// conditionOf knows transactions as Kubernetes sends them: one write, on condition of its key's revision.
func conditionOf(index uint64, t *pb.TxnRequest) write {
	as := write{index: index}
	if len(t.GetCompare()) != 1 || len(t.GetSuccess()) != 1 {
		return as
	}
	c, op := t.GetCompare()[0], t.GetSuccess()[0]
	sameKey := bytes.Equal(c.GetKey(), op.GetRequestPut().GetKey()) ||
		bytes.Equal(c.GetKey(), op.GetRequestDeleteRange().GetKey())
	switch {
	case !sameKey, c.GetResult() != pb.Compare_EQUAL, len(c.GetRangeEnd()) > 0:
	case c.GetTarget() == pb.Compare_MOD && c.GetModRevision() > 0:
		as.rule, as.modified = hasChanged, c.GetModRevision()
	case c.GetTarget() == pb.Compare_MOD && c.GetModRevision() == 0,
		c.GetTarget() == pb.Compare_CREATE && c.GetCreateRevision() == 0,
		c.GetTarget() == pb.Compare_VERSION && c.GetVersion() == 0:
		as.rule = exists
	}
	return as
}

func (w *Writes) set(key []byte, as write) {
	if w.last == nil {
		w.last = map[string]write{}
	}
	w.count++
	as.number = w.count
	w.last[string(key)] = as
	if len(w.last) > 2*recentKeys {
		maps.DeleteFunc(w.last, func(_ string, old write) bool { return old.number+recentKeys < w.count })
	}
}

func (w *Writes) has(key []byte) bool {
	_, found := w.last[string(key)]
	return found
}

// compare finds the newest write that contradicts a database. Unless all writes were permitted, it only
// counts those that confirm it.
func (w *Writes) compare(current map[string]keyState, permitted bool) (r Report) {
	var newest uint64
	for key, last := range w.last {
		state := current[key]
		if last.value != 0 && state.value == last.value {
			r.Confirmed++
		}
		uncertain := last.rule == anyState || last.rule == exists && last.index < w.expirable
		if !permitted || uncertain || last.index < w.refusable {
			continue
		}
		r.Compared++
		if last.contradicts(state) && last.index > newest {
			newest = last.index
			r.Doubt = fmt.Sprintf("its database lacks the write to %.128q at index %d of its log", key, newest)
		}
	}
	return r
}

func (w write) contradicts(key keyState) bool {
	switch w.rule {
	case hasValue:
		return key.modified == 0 || w.value != 0 && key.value != w.value
	case isAbsent:
		return key.modified != 0
	case exists:
		return key.modified == 0
	case hasChanged:
		return key.modified == w.modified
	case anyState:
	}
	return false
}
