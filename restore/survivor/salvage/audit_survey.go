package salvage

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// mostLoggedNames bounds the keys that only the log names. Further ones count as unnamed.
const mostLoggedNames = 1 << 20

// An auditSurvey finds the last entry that can have left each key as the database has it, whatever etcd
// decided.
type auditSurvey struct {
	db       *auditedDB
	settings ApplierSurvey
	asked    loggedValues
	// repeatsNewest means that an entry after the database's last asks for its newest value.
	repeatsNewest bool
	names         int

	// The maps have the index of the last request.
	ranges         map[keyRange]uint64
	revoked        map[int64]uint64
	lastRevocation uint64
	leased         map[leasedKey]struct{} // of the keys that do not exist

	sorted []*auditedKey
	// unnamed stands for all other keys.
	unnamed auditedKey
	// final is the index of the last entry that can have changed any key.
	final uint64
}

type keyRange struct{ first, end string }

type leasedKey struct {
	lease int64
	key   *auditedKey
}

func newAuditSurvey(db *auditedDB) *auditSurvey {
	return &auditSurvey{
		db: db, ranges: map[keyRange]uint64{}, revoked: map[int64]uint64{}, leased: map[leasedKey]struct{}{},
		unnamed: auditedKey{revision: db.compacted, settled: db.settings.Index},
	}
}

func (s *auditSurvey) add(index uint64, r *pb.InternalRaftRequest) {
	s.settings.Add(index, r)
	t := TransactionOf(r)
	if index > s.db.settings.Index {
		for op := range Operations(t) {
			p, newest := op.GetRequestPut(), s.db.newest
			if p != nil && bytes.Equal(p.GetKey(), newest.Key) && bytes.Equal(p.GetValue(), newest.Value) {
				s.repeatsNewest = true
			}
		}
		return
	}
	if r.GetLeaseRevoke() != nil {
		s.revoked[r.GetLeaseRevoke().GetID()] = index
		s.lastRevocation = index
	}
	s.addBranch(index, t.GetSuccess(), t.GetCompare())
	s.addBranch(index, t.GetFailure(), nil)
}

// addBranch needs the conditions that hold if the branch is taken.
func (s *auditSurvey) addBranch(index uint64, branch []*pb.RequestOp, conditions []*pb.Compare) {
	for op := range Operations(&pb.TxnRequest{Success: branch}) {
		deletion := op.GetRequestDeleteRange()
		switch {
		case op.GetRequestPut() != nil:
			s.addPut(index, op.GetRequestPut(), conditions)
		case len(deletion.GetRangeEnd()) > 0:
			s.ranges[keyRange{string(deletion.GetKey()), string(deletion.GetRangeEnd())}] = index
		case deletion != nil:
			s.mayHaveDeleted(index, s.name(deletion.GetKey()))
		}
	}
}

func (s *auditSurvey) addPut(index uint64, p *pb.PutRequest, conditions []*pb.Compare) {
	var replaces int64
	for _, c := range conditions {
		if bytes.Equal(c.GetKey(), p.GetKey()) {
			replaces = max(replaces, DemandedRevision(c))
		}
	}
	s.asked.add(index, p, replaces)
	k := s.name(p.GetKey())
	switch {
	case k.exists() && k.revision > replaces && PutMayGive(p, k.keyValue()):
		k.settled = index
		k.compared = true
	case !k.exists() && p.GetLease() != 0:
		s.leased[leasedKey{p.GetLease(), k}] = struct{}{}
	}
}

func (s *auditSurvey) mayHaveDeleted(index uint64, k *auditedKey) {
	if !k.exists() {
		k.settled = max(k.settled, index)
	}
}

// name is find that adds a missing key.
func (s *auditSurvey) name(name []byte) *auditedKey {
	k := s.find(name)
	if k == &s.unnamed && s.names < mostLoggedNames {
		k = &auditedKey{name: bytes.Clone(name), revision: s.db.compacted}
		s.db.addKey(k)
		s.names++
	}
	return k
}

func (s *auditSurvey) find(name []byte) *auditedKey {
	return cmp.Or(s.db.keys[auditSum(name)], &s.unnamed)
}

func (s *auditSurvey) search(first, end []byte) (from, to int) {
	return SearchRange(len(s.sorted), func(i int) []byte { return s.sorted[i].name }, first, end)
}

// finish follows the last entry.
func (s *auditSurvey) finish() {
	s.sorted = s.db.all
	slices.SortFunc(s.sorted, func(a, b *auditedKey) int { return bytes.Compare(a.name, b.name) })
	for l := range s.leased {
		s.mayHaveDeleted(s.revoked[l.lease], l.key)
	}
	s.settleRanges()
	s.final = s.db.settings.Index
	for _, k := range s.sorted {
		k.known = k.settled
		if !k.exists() {
			k.known = max(k.settled, s.lastRevocation)
		}
		if k.hasRecord && k.revision == s.db.revision {
			s.final = min(s.final, k.known)
		}
	}
	s.unnamed.known = s.unnamed.settled
	s.settleInOrder()
}

// settleRanges begins with the last deletion, so that it visits each key once.
func (s *auditSurvey) settleRanges() {
	absent := newBitSet(len(s.sorted))
	for i, k := range s.sorted {
		k.position = int32(i)
		if !k.exists() {
			absent.Add(i)
		}
	}
	lastFirst := func(a, b keyRange) int { return cmp.Compare(s.ranges[b], s.ranges[a]) }
	for _, r := range slices.SortedFunc(maps.Keys(s.ranges), lastFirst) {
		for i := range absent.Within(s.search([]byte(r.first), []byte(r.end))) {
			s.mayHaveDeleted(s.ranges[r], s.sorted[i])
			absent.Remove(i)
		}
	}
}

// settleInOrder uses that an earlier revision was made by an earlier entry.
func (s *auditSurvey) settleInOrder() {
	all := append(slices.Clone(s.sorted), &s.unnamed)
	slices.SortFunc(all, func(a, b *auditedKey) int { return cmp.Compare(b.revision, a.revision) })
	limit, nextLimit := s.final, s.final
	for i, k := range all {
		if i > 0 && k.revision != all[i-1].revision {
			limit = nextLimit
		}
		k.settled = min(k.settled, limit)
		k.known = min(k.known, limit)
		if k.hasRecord {
			nextLimit = min(nextLimit, max(k.known, 1)-1)
		}
	}
}
