package survivor

import (
	"cmp"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// FirstRequest reports whether a write-ahead log is that of a member which has founded an empty cluster, and
// returns the ID of that cluster's first request; 0 if it has had none. Every copy of the log has the same
// ID. The result is false for a member that was restored or has joined, and once etcd has purged the log's
// first segment. etcd may be running on the log, of which only the beginning is read.
func FirstRequest(walDir string) (id uint64, isFounder bool) {
	errDone := errors.New("the founding is over")
	var log raftLog
	var founders uint64
	log.visit = func(e *raftpb.Entry) error {
		// Each founder writes the same entries in term 1, and the first election ends that term.
		if e.GetTerm() == 1 && e.GetIndex() == founders+1 {
			founders++
			isFounder = isFounder || adds(e, log.member)
			return nil
		}
		if e.GetType() == raftpb.EntryNormal {
			id = requestID(e.GetData())
		}
		if id != 0 || !isFounder {
			return errDone
		}
		return nil
	}
	_ = log.read(walDir) // an error before the founding leaves isFounder false, and a later one is harmless
	// A restore puts a raft snapshot directly after the entries that name the members.
	isRestore := func(at Position) bool { return at.Index == founders }
	if !isFounder || slices.ContainsFunc(log.snapshots, isRestore) {
		return 0, false
	}
	return id, true
}

// requestID returns 0 for an entry without a request.
func requestID(data []byte) uint64 {
	// Up to etcd 3.5, members announce themselves in the format of the v2 API, which begins with the ID.
	field, kind, n := protowire.ConsumeTag(data)
	if n > 0 && field == 1 && kind == protowire.VarintType {
		id, _ := protowire.ConsumeVarint(data[n:])
		if id != 0 {
			return id
		}
	}
	var r pb.InternalRaftRequest
	if proto.Unmarshal(data, &r) != nil {
		return 0
	}
	return cmp.Or(r.GetID(), r.GetHeader().GetID())
}
