package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// firstTerm is the raft term of the log's entries, which precede any election.
const firstTerm = 1

// commitIndex returns the last index of the log that writeLog writes: it has one entry per member.
func commitIndex(c *Cluster) uint64 { return uint64(len(c.Members)) }

// writeLog writes the raft state of a new cluster: one committed configuration change per member, then the
// raft snapshot, as etcdutl does (v3.7.3, snapshot/v3_snapshot.go, saveWALAndSnap).
func writeLog(c *Cluster, walDir, snapDir string) (err error) {
	metadata, err := proto.Marshal(&etcdserverpb.Metadata{
		NodeID:    new(uint64(c.Self)),
		ClusterID: new(c.ID),
	})
	if err != nil {
		return err
	}
	entries, voters, err := configuration(c)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(snapDir, 0o700); err != nil {
		return err
	}
	w, err := wal.Create(zap.NewNop(), walDir, metadata)
	if err != nil {
		return fmt.Errorf("create %s: %w", walDir, err)
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	commit, term := new(commitIndex(c)), new(uint64(firstTerm))
	if err := w.Save(&raftpb.HardState{Term: term, Vote: new(voters[0]), Commit: commit},
		entries); err != nil {
		return err
	}
	state := &raftpb.ConfState{Voters: voters}
	err = snap.New(zap.NewNop(), snapDir).SaveSnap(&raftpb.Snapshot{
		Data:     etcdserver.GetMembershipInfoInV2Format(zap.NewNop(), c.raft),
		Metadata: &raftpb.SnapshotMetadata{Index: commit, Term: term, ConfState: state},
	})
	if err != nil {
		return err
	}
	return w.SaveSnapshot(&walpb.Snapshot{Index: commit, Term: term, ConfState: state})
}

// configuration returns an entry per member that adds it as a voter, in the order of their IDs, and the IDs.
func configuration(c *Cluster) (entries []*raftpb.Entry, voters []uint64, err error) {
	for i, id := range c.raft.MemberIDs() {
		member, err := json.Marshal(c.raft.Member(id))
		if err != nil {
			return nil, nil, err
		}
		change, err := proto.Marshal(&raftpb.ConfChange{
			Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(uint64(id)), Context: member,
		})
		if err != nil {
			return nil, nil, err
		}
		entries = append(entries, &raftpb.Entry{
			Type: raftpb.EntryConfChange.Enum(), Term: new(uint64(firstTerm)),
			Index: new(uint64(i + 1)), Data: change,
		})
		voters = append(voters, uint64(id))
	}
	return entries, voters, nil
}
