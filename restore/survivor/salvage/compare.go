package salvage

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/revision"
)

// A logComparison applies the log to the keys that are already as the database has them.
type logComparison struct {
	*auditSurvey
	applier *Applier
	index   uint64 // of the current entry
	// pending are the keys with a record that are not known yet, in the order in which they will be.
	pending  []*auditedKey
	existing bitSet                // of the known keys
	holder   map[int64]*auditedKey // one of those for each lease
	// reached is the least that the revision can be.
	reached int64
	// logged is a revision from which on the log has made every record.
	logged int64
	doubt  string
}

func compareWithLog(db *auditedDB, log Log) (*logComparison, error) {
	s := newAuditSurvey(db)
	err := log.Each(s.add)
	if err != nil {
		return nil, err
	}
	s.finish()
	c := &logComparison{
		auditSurvey: s, applier: NewApplier(db.settings, &s.settings), existing: newBitSet(len(s.sorted)),
		holder: map[int64]*auditedKey{}, reached: 1, logged: math.MaxInt64,
	}
	c.pending = slices.DeleteFunc(slices.Clone(s.sorted), func(k *auditedKey) bool { return !k.hasRecord })
	slices.SortFunc(c.pending, func(a, b *auditedKey) int { return cmp.Compare(a.known, b.known) })
	return c, log.Each(c.apply)
}

func (c *logComparison) apply(index uint64, r *pb.InternalRaftRequest) {
	if index > c.db.settings.Index || c.doubt != "" {
		return
	}
	c.advance(index)
	o := c.applier.Apply(index, r, c)
	switch {
	case o.Lacking != "":
		c.doubt = fmt.Sprintf("its database lacks the change to %s at index %d of its log", o.Lacking, index)
	case o.Accepted == Yes:
		lost := c.findLost(r, o.Writes)
		if lost != nil {
			c.doubt = fmt.Sprintf("its database lacks the write to %.128q at index %d of its log", lost, index)
		}
	case len(r.GetTxn().GetCompare()) == 0:
		for _, op := range o.Writes {
			p := op.GetRequestPut()
			k := c.find(p.GetKey())
			k.echoed = k.echoed || !p.GetIgnoreValue() && PutMayGive(p, k.keyValue())
		}
	}
}

func (c *logComparison) advance(index uint64) {
	c.index = index
	for ; len(c.pending) > 0 && c.pending[0].known < index; c.pending = c.pending[1:] {
		k := c.pending[0]
		c.reached = max(c.reached, k.revision)
		if k.exists() {
			c.existing.Add(int(k.position))
			c.holder[k.keyValue().Lease] = k
		}
	}
}

// findLost returns a key that an accepted request has changed, although the database has no such change.
func (c *logComparison) findLost(r *pb.InternalRaftRequest, writes []*pb.RequestOp) (name []byte) {
	revoked := r.GetLeaseRevoke().GetID()
	if revoked != 0 && c.holder[revoked] != nil {
		return c.holder[revoked].name
	}
	next := c.reached + 1
	for _, op := range writes {
		deletion := op.GetRequestDeleteRange()
		if deletion != nil {
			for i := range c.existing.Within(c.search(deletion.GetKey(), deletion.GetRangeEnd())) {
				return c.sorted[i].name
			}
			continue
		}
		k := c.find(op.GetRequestPut().GetKey())
		if k.settled < c.index || next > c.db.revision {
			return op.GetRequestPut().GetKey()
		}
		c.reached = next
		k.compared = true
		if c.index > c.asked.since {
			c.logged = min(c.logged, k.revision)
		}
	}
	return nil
}

// Holds implements [KeyView].
func (c *logComparison) Holds(condition *pb.Compare) Answer {
	known := func(yield func(revision.KeyValue) bool) {
		for i := range c.existing.Within(c.search(condition.GetKey(), condition.GetRangeEnd())) {
			if !yield(c.sorted[i].keyValue()) {
				return
			}
		}
	}
	isOneKey := len(condition.GetRangeEnd()) == 0
	if c.index > c.final || isOneKey && c.Exists(condition.GetKey()) != Maybe {
		return AnswerOf(ConditionHolds(condition, known))
	}
	for kv := range known {
		if !KeySatisfies(kv, condition) {
			return No
		}
	}
	return Maybe
}

// Exists implements [KeyView].
func (c *logComparison) Exists(name []byte) Answer {
	k := c.find(name)
	if c.index <= k.known {
		return Maybe
	}
	return AnswerOf(k.exists())
}

// Revision implements [KeyView].
func (c *logComparison) Revision() (least, most int64) { return c.reached, c.db.revision }
