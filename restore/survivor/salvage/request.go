package salvage

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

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
