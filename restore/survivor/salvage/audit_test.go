package salvage

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// ifAt is a put, or without a value a deletion, on condition of the key's revision.
func ifAt(modified int64, value string) *pb.InternalRaftRequest {
	key := []byte("k")
	op := new(pb.RequestOp)
	op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}
	if value != "" {
		op.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte(value)}}
	}
	at := &pb.Compare{Key: key, Target: pb.Compare_MOD}
	at.TargetUnion = &pb.Compare_ModRevision{ModRevision: modified}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{at}, Success: []*pb.RequestOp{op}}
	return &pb.InternalRaftRequest{Txn: txn}
}

// TestLostWrites: a later request must not hide that an earlier one is missing.
func TestLostWrites(t *testing.T) {
	type log = []*pb.InternalRaftRequest
	revoke := &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}}
	for name, c := range map[string]struct {
		log      log
		modified int64
		lost     bool
	}{
		"both updates are there":  {log{ifAt(5, "a"), ifAt(6, "b")}, 7, false},
		"the last update":         {log{ifAt(5, "a"), ifAt(6, "b")}, 6, true},
		"both updates":            {log{ifAt(5, "a"), ifAt(6, "b")}, 5, true},
		"an update and deletion":  {log{ifAt(5, "a"), ifAt(6, "")}, 5, true},
		"a creation and update":   {log{ifAt(0, "a"), ifAt(6, "b")}, 0, true},
		"created, then deleted":   {log{ifAt(0, "a"), ifAt(6, "")}, 0, false},
		"it may have had a lease": {log{ifAt(0, "a"), revoke, ifAt(6, "b")}, 0, false},
	} {
		db := newAuditedDB(max(c.modified, 6), 6)
		db.settings.Index = uint64(len(c.log))
		if c.modified > 0 {
			value := map[int64]string{5: "old", 6: "a", 7: "b"}[c.modified]
			kv := &mvccpb.KeyValue{Key: []byte("k"), Value: []byte(value), ModRevision: c.modified}
			db.addKey(&auditedKey{
				name: kv.Key, record: marshal(t, kv), revision: c.modified, hasRecord: true,
			})
		}
		got, err := compareWithLog(db, func(visit func(uint64, []byte)) error {
			for i, r := range c.log {
				visit(uint64(i)+1, marshal(t, r))
			}
			return nil
		})
		if err != nil || (got.doubt != "") != c.lost {
			t.Errorf("%s: got %q, %v", name, got.doubt, err)
		}
	}
}
