package salvage

import (
	"hash/maphash"
	"iter"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A Log visits the normal entries of a write-ahead log in order, without those that a leader has overridden.
// It is read twice.
type Log func(visit func(index uint64, request []byte)) error

// each skips requests of the v2 API.
func (log Log) each(visit func(index uint64, r *pb.InternalRaftRequest)) error {
	return log(func(index uint64, request []byte) {
		var r pb.InternalRaftRequest
		err := proto.Unmarshal(request, &r)
		if err != nil {
			r.Reset()
		}
		visit(index, &r)
	})
}

// transactionOf gives all requests that name keys one form. It is nil for the others.
func transactionOf(r *pb.InternalRaftRequest) *pb.TxnRequest {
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

// operations yields those of all branches.
func operations(t *pb.TxnRequest) iter.Seq[*pb.RequestOp] {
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

var seed = maphash.MakeSeed()

// A putSum stands for a key and a value.
type putSum uint64

func sumOf(key, value []byte) putSum {
	return putSum(maphash.Comparable(seed, [2]uint64{maphash.Bytes(seed, key), maphash.Bytes(seed, value)}))
}

// repeated stands for the index of a put that several entries ask for.
const repeated = math.MaxUint64

// A survey is what the first reading of a log finds.
type survey struct {
	first, last uint64
	short       bool              // the database may have writes after the last entry
	puts        map[putSum]uint64 // the index of each
	// keys are all that it puts, and say whether some put keeps the old value.
	keys map[string]bool
	// leases has the last lifetime that each was granted, and 0 for those that were revoked.
	leases    map[int64]int64
	compacted int64
	// authChanged is the index of the last change of users, roles or authentication.
	authChanged uint64
	// enablesAuth is the index of the last request to turn it on; 0 if one to turn it off follows.
	enablesAuth uint64
	// authenticated and alarmed mean that etcd may have refused a write after it was logged.
	authenticated, alarmed bool
}

func newSurvey() *survey {
	return &survey{puts: map[putSum]uint64{}, keys: map[string]bool{}, leases: map[int64]int64{}}
}

func (s *survey) add(index uint64, r *pb.InternalRaftRequest) {
	if s.first == 0 {
		s.first = index
	}
	s.last = index
	switch {
	case r.GetLeaseGrant() != nil:
		s.leases[r.GetLeaseGrant().GetID()] = max(r.GetLeaseGrant().GetTTL(), 1)
	case r.GetLeaseRevoke() != nil:
		s.leases[r.GetLeaseRevoke().GetID()] = 0
	case r.GetCompaction() != nil:
		s.compacted = r.GetCompaction().GetRevision()
	case r.GetAlarm().GetAction() == pb.AlarmRequest_ACTIVATE:
		s.alarmed = true
	case r.GetAuthenticate() != nil:
		s.authenticated = true
	case r.GetAuthEnable() != nil:
		s.authChanged, s.enablesAuth, s.authenticated = index, index, true
	case r.GetAuthDisable() != nil:
		s.authChanged, s.enablesAuth, s.authenticated = index, 0, true
	case changesUsers(r):
		s.authChanged = index
	}
	for op := range operations(transactionOf(r)) {
		if op.GetRequestPut() != nil {
			s.addPut(index, op.GetRequestPut())
		}
	}
}

func (s *survey) addPut(index uint64, p *pb.PutRequest) {
	key := string(p.GetKey())
	s.keys[key] = s.keys[key] || p.GetIgnoreValue()
	sum := sumOf(p.GetKey(), p.GetValue())
	if s.puts[sum] != 0 && s.puts[sum] != index {
		index = repeated
	}
	s.puts[sum] = index
}

func changesUsers(r *pb.InternalRaftRequest) bool {
	return r.GetAuthUserAdd() != nil || r.GetAuthUserDelete() != nil ||
		r.GetAuthUserChangePassword() != nil ||
		r.GetAuthUserGrantRole() != nil || r.GetAuthUserRevokeRole() != nil ||
		r.GetAuthRoleAdd() != nil || r.GetAuthRoleDelete() != nil ||
		r.GetAuthRoleGrantPermission() != nil || r.GetAuthRoleRevokePermission() != nil
}

// asks reports whether the log has a put of a record's key and value.
func (s *survey) asks(r *record) bool {
	kv := r.keyValue()
	return !r.tombstone && s.puts[sumOf(kv.Key, kv.Value)] != 0
}

// contradicts reports whether the log puts a record's key, but never with its value.
func (s *survey) contradicts(r *record) bool {
	keepsValue, found := s.keys[string(r.keyValue().Key)]
	return found && !keepsValue && !r.tombstone && !s.asks(r)
}

// An anchor says which entry of the log has made a revision.
type anchor struct {
	index    uint64
	revision int64
}

// anchors pairs the records with the entries that alone ask for their values. A record can also be older
// than the log, which repeats its value. Such a pair is left out where it would mean more revisions than
// entries.
func (s *survey) anchors(records []record) (all []anchor) {
	seen := map[uint64]bool{}
	for i := range slices.Backward(records) {
		r := &records[i]
		kv := r.keyValue()
		a := anchor{s.puts[sumOf(kv.Key, kv.Value)], r.revision}
		if r.tombstone || a.index == 0 || a.index == repeated || seen[a.index] || s.keys[string(kv.Key)] {
			continue
		}
		seen[a.index] = true
		if len(all) == 0 || a.precedes(all[len(all)-1]) {
			all = append(all, a)
		}
	}
	slices.Reverse(all)
	return all
}

func (a anchor) precedes(b anchor) bool {
	return a.index < b.index && a.revision < b.revision && uint64(b.revision-a.revision) <= b.index-a.index
}
