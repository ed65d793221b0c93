package salvage

import (
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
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

// An Decision is what etcd did with a request.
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
