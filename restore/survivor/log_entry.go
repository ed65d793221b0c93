package survivor

import (
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Entry is one entry of the raft log, described without its values.
type Entry struct {
	Position
	// What is a list of changes, as in `put "/a"`.
	What string `json:"what"`
}

// String implements fmt.Stringer.
func (e Entry) String() string { return fmt.Sprintf("%d: %s", e.Index, e.What) }

const (
	shownKey = 128 // bytes of a key
	shownOps = 8   // changes of a transaction
)

func describeEntry(e *raftpb.Entry) Entry {
	return Entry{Position{e.GetTerm(), e.GetIndex()}, describeRequest(e)}
}

func describeRequest(e *raftpb.Entry) string {
	if e.GetType() != raftpb.EntryNormal {
		return "change of members"
	}
	if len(e.GetData()) == 0 {
		return "election"
	}
	var r etcdserverpb.InternalRaftRequest
	if err := proto.Unmarshal(e.GetData(), &r); err != nil {
		return "member's name and address" // the only requests of etcd 3.5 in the old form
	}
	switch {
	case r.GetPut() != nil:
		return describePut(r.GetPut())
	case r.GetDeleteRange() != nil:
		return describeDelete(r.GetDeleteRange())
	case r.GetTxn() != nil:
		return describeTxn(r.GetTxn())
	case r.GetCompaction() != nil:
		return fmt.Sprintf("compact at revision %d", r.GetCompaction().GetRevision())
	case r.GetLeaseGrant() != nil:
		return fmt.Sprintf("grant lease %x", r.GetLeaseGrant().GetID())
	case r.GetLeaseRevoke() != nil:
		return fmt.Sprintf("revoke lease %x", r.GetLeaseRevoke().GetID())
	}
	return "no change of keys"
}

func describePut(r *etcdserverpb.PutRequest) string { return "put " + quoteKey(r.GetKey()) }

func describeDelete(r *etcdserverpb.DeleteRangeRequest) string {
	if len(r.GetRangeEnd()) > 0 {
		return fmt.Sprintf("delete %s to %s", quoteKey(r.GetKey()), quoteKey(r.GetRangeEnd()))
	}
	return "delete " + quoteKey(r.GetKey())
}

// describeTxn lists the changes of both branches: only the database tells which one applies.
func describeTxn(t *etcdserverpb.TxnRequest) string {
	var all []string
	for _, branch := range [][]*etcdserverpb.RequestOp{t.GetSuccess(), t.GetFailure()} {
		for _, op := range branch {
			switch {
			case op.GetRequestPut() != nil:
				all = append(all, describePut(op.GetRequestPut()))
			case op.GetRequestDeleteRange() != nil:
				all = append(all, describeDelete(op.GetRequestDeleteRange()))
			}
		}
	}
	if more := len(all) - shownOps; more > 0 {
		all = append(all[:shownOps], fmt.Sprintf("and %d more", more))
	}
	if len(all) == 0 {
		return "transaction without changes"
	}
	return strings.Join(all, ", ")
}

func quoteKey(key []byte) string {
	if len(key) > shownKey {
		return strconv.Quote(string(key[:shownKey])) + "..."
	}
	return strconv.Quote(string(key))
}
