package salvage

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// An Answer is ordered, so that min is "and", and max is "or".
type Answer int8

// The answers.
const (
	No Answer = iota
	Maybe
	Yes
)

// AnswerOf returns Yes or No.
func AnswerOf(b bool) Answer {
	if b {
		return Yes
	}
	return No
}

func not(a Answer) Answer { return Yes - a }

// atMost answers whether n is at most a number of which only the bounds are known.
func atMost(n, least, most int64) Answer {
	if least < n && n <= most {
		return Maybe
	}
	return AnswerOf(n <= least)
}

// KeyView are the keys as a request meets them.
type KeyView interface {
	Holds(c *pb.Compare) Answer
	Exists(name []byte) Answer
	// Revision returns the bounds of the current one.
	Revision() (least, most int64)
}

// A Decision is what etcd did with a request.
type Decision struct {
	// Accepted is No for an error, which changes nothing. A revocation counts as accepted even if its lease
	// did not exist.
	Accepted Answer
	// Writes are the puts and deletions of the chosen branches; none behind a condition that is unknown.
	Writes []*pb.RequestOp
	// Lacking names the lease, alarm, user or role whose last change this is, if the database lacks that.
	Lacking string
}

// An Applier follows one log.
type Applier struct {
	stored  ApplierSettings
	periods map[subject]settingPeriod
	index   uint64 // of the current entry
	// follows has the leases and alarms that the entries so far have changed.
	follows map[subject]Answer
	alarms  []subject // all that the database or the log names
	auth    authState
	// The last compaction was at a revision between these.
	leastCompacted, mostCompacted int64
}

// NewApplier needs the settings of the database, and a survey of the whole log.
func NewApplier(stored ApplierSettings, log *ApplierSurvey) *Applier {
	a := &Applier{
		stored: stored, periods: log.periods(stored), follows: map[subject]Answer{},
		auth: newAuthState(stored, log), mostCompacted: stored.Compacted,
	}
	if stored.Unrelated {
		a.mostCompacted = math.MaxInt64
	}
	for s := range stored.has {
		a.noteAlarm(s)
	}
	for s := range a.periods {
		a.noteAlarm(s)
	}
	return a
}

func (a *Applier) noteAlarm(s subject) {
	if (s.kind == noSpaceAlarm || s.kind == corruptAlarm) && !slices.Contains(a.alarms, s) {
		a.alarms = append(a.alarms, s)
	}
}

// Apply must get every entry, in order.
func (a *Applier) Apply(index uint64, r *pb.InternalRaftRequest, keys KeyView) (o Decision) {
	a.index = index
	a.auth.noteToken(r)
	if a.isAsStored(subject{kind: compaction}) {
		a.leastCompacted = max(a.leastCompacted, a.stored.Compacted)
	}
	t := TransactionOf(r)
	if t == nil {
		return a.applySetting(r, keys)
	}
	o.Accepted = min(a.passes(corruptAlarm), a.hasSpace(t), a.permits(r.GetHeader(), t))
	if o.Accepted != No {
		a.choose(t, keys, &o)
	}
	if o.Accepted == No {
		o.Writes = nil
	}
	return o
}

// choose follows the branches. All conditions and checks see the keys as they were before the request.
func (a *Applier) choose(t *pb.TxnRequest, keys KeyView, o *Decision) {
	holds := Yes
	for _, c := range t.GetCompare() {
		if holds != No {
			holds = min(holds, keys.Holds(c))
		}
	}
	branch := t.GetSuccess()
	switch holds {
	case No:
		branch = t.GetFailure()
	case Maybe:
		o.Accepted = min(o.Accepted, Maybe)
		return
	}
	for _, op := range branch {
		switch {
		case op.GetRequestTxn() != nil:
			a.choose(op.GetRequestTxn(), keys, o)
		case op.GetRequestRange() != nil:
			o.Accepted = min(o.Accepted, a.canRead(op.GetRequestRange().GetRevision(), keys))
		case op.GetRequestPut() != nil:
			o.Accepted = min(o.Accepted, a.canPut(op.GetRequestPut(), keys))
			o.Writes = append(o.Writes, op)
		case op.GetRequestDeleteRange() != nil:
			o.Writes = append(o.Writes, op)
		}
	}
}

// canRead is etcd's checkRange.
func (a *Applier) canRead(revision int64, keys KeyView) Answer {
	if revision == 0 {
		return Yes
	}
	if revision < 0 { // before the first compaction, etcd accepts -1
		return min(Maybe, AnswerOf(a.leastCompacted == 0))
	}
	least, most := keys.Revision()
	return min(atMost(revision, least, most), not(atMost(revision, a.leastCompacted-1, a.mostCompacted-1)))
}

// canPut is etcd's checkPut.
func (a *Applier) canPut(p *pb.PutRequest, keys KeyView) Answer {
	can := Yes
	if p.GetLease() != 0 {
		can = a.exists(subject{kind: lease, id: p.GetLease()})
	}
	if p.GetIgnoreValue() || p.GetIgnoreLease() {
		can = min(can, keys.Exists(p.GetKey()))
	}
	return can
}

// hasSpace follows etcd's count of a transaction's cost, which has the puts of both branches.
func (a *Applier) hasSpace(t *pb.TxnRequest) Answer {
	passes := a.passes(noSpaceAlarm)
	isPut := func(op *pb.RequestOp) bool { return op.GetRequestPut() != nil }
	if passes == Yes || slices.ContainsFunc(slices.Concat(t.GetSuccess(), t.GetFailure()), isPut) {
		return passes
	}
	for op := range Operations(t) {
		if isPut(op) {
			return Maybe
		}
	}
	return Yes
}

// passes answers whether no alarm of a kind is in force. Before 3.6, a change to an alarm of one kind also
// lifts the other kind until the next start.
func (a *Applier) passes(k subjectKind) Answer {
	raised, mixed := No, false
	for _, s := range a.alarms {
		if s.kind == k {
			raised = max(raised, a.exists(s))
		} else {
			mixed = true
		}
	}
	if mixed {
		raised = min(raised, Maybe)
	}
	return not(raised)
}

// A Log visits the normal entries of a write-ahead log in order, without those that a leader has overridden.
// It is read twice.
type Log func(visit func(index uint64, request []byte)) error

// Each decodes the requests. Those of the v2 API are empty.
func (log Log) Each(visit func(index uint64, r *pb.InternalRaftRequest)) error {
	return log(func(index uint64, request []byte) {
		var r pb.InternalRaftRequest
		err := proto.Unmarshal(request, &r)
		if err != nil {
			r.Reset()
		}
		visit(index, &r)
	})
}

// TransactionOf gives all requests that name keys one form. It is nil for the others.
func TransactionOf(r *pb.InternalRaftRequest) *pb.TxnRequest {
	var op pb.RequestOp
	switch {
	case r.GetPut() != nil:
		op.Request = &pb.RequestOp_RequestPut{RequestPut: r.GetPut()}
	case r.GetDeleteRange() != nil:
		op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r.GetDeleteRange()}
	default:
		return r.GetTxn()
	}
	return &pb.TxnRequest{Success: []*pb.RequestOp{&op}}
}

// Operations yields those of all branches.
func Operations(t *pb.TxnRequest) iter.Seq[*pb.RequestOp] {
	return func(yield func(*pb.RequestOp) bool) {
		pending := slices.Concat(t.GetSuccess(), t.GetFailure())
		for i := 0; i < len(pending); i++ {
			nested := pending[i].GetRequestTxn()
			pending = append(append(pending, nested.GetSuccess()...), nested.GetFailure()...)
			if !yield(pending[i]) {
				return
			}
		}
	}
}

// isEndless reports whether the end of a range is the one that stands for no limit.
func isEndless(end []byte) bool { return len(end) == 1 && end[0] == 0 }

// InRange reports whether a key is in a range as etcd's API gives it. Without an end, that is one key.
func InRange(name, first, end []byte) bool {
	if len(end) == 0 {
		return len(first) > 0 && bytes.Equal(name, first)
	}
	return bytes.Compare(first, name) <= 0 && (isEndless(end) || bytes.Compare(name, end) < 0)
}

// SearchRange returns the positions of a range in a table of keys that is in order.
func SearchRange(size int, nameAt func(int) []byte, first, end []byte) (from, to int) {
	from = sort.Search(size, func(i int) bool { return bytes.Compare(nameAt(i), first) >= 0 })
	rest := size - from
	if len(end) == 0 {
		rest = min(rest, 1)
	}
	return from, from + sort.Search(rest, func(i int) bool { return !InRange(nameAt(from+i), first, end) })
}

// ConditionHolds reports whether a condition is true of the keys that exist in its range.
func ConditionHolds(c *pb.Compare, existing iter.Seq[revision.KeyValue]) bool {
	found := false
	for kv := range existing {
		if !KeySatisfies(kv, c) {
			return false
		}
		found = true
	}
	return found || c.GetTarget() != pb.Compare_VALUE && KeySatisfies(revision.KeyValue{}, c)
}

// KeySatisfies reports whether a condition is true of one key that exists.
func KeySatisfies(kv revision.KeyValue, c *pb.Compare) bool {
	var result int
	switch c.GetTarget() {
	case pb.Compare_VALUE:
		result = bytes.Compare(kv.Value, c.GetValue())
	case pb.Compare_CREATE:
		result = cmp.Compare(kv.CreateRevision, c.GetCreateRevision())
	case pb.Compare_MOD:
		result = cmp.Compare(kv.ModRevision, c.GetModRevision())
	case pb.Compare_VERSION:
		result = cmp.Compare(kv.Version, c.GetVersion())
	case pb.Compare_LEASE:
		result = cmp.Compare(kv.Lease, c.GetLease())
	}
	switch c.GetResult() {
	case pb.Compare_EQUAL:
		return result == 0
	case pb.Compare_NOT_EQUAL:
		return result != 0
	case pb.Compare_GREATER:
		return result > 0
	case pb.Compare_LESS:
		return result < 0
	}
	return true
}

// DemandedRevision returns the revision that a condition demands of one key; 0 if it is of another kind.
func DemandedRevision(c *pb.Compare) int64 {
	if c.GetTarget() != pb.Compare_MOD || c.GetResult() != pb.Compare_EQUAL || len(c.GetRangeEnd()) > 0 {
		return 0
	}
	return max(c.GetModRevision(), 0)
}

// PutMayGive reports whether a put can have given its key a value and a lease.
func PutMayGive(p *pb.PutRequest, kv revision.KeyValue) bool {
	return InRange(kv.Key, p.GetKey(), nil) &&
		(p.GetIgnoreValue() || bytes.Equal(p.GetValue(), kv.Value)) &&
		(p.GetIgnoreLease() || p.GetLease() == kv.Lease)
}
