package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// rewriteLog gives a copy of the database a raft snapshot at its own index, and a log with the entries after
// it. Leaving newer snapshots out would not do: etcd purges the old ones, and 3.7 reads them from the log.
func (d *Directory) rewriteLog(ctx context.Context, to files) (err error) {
	metadata, err := proto.Marshal(&etcdserverpb.Metadata{
		NodeID: proto.Uint64(uint64(d.Member)), ClusterID: proto.Uint64(uint64(d.Cluster)),
	})
	if err != nil {
		return err
	}
	w, err := wal.Create(zap.NewNop(), to.wal, metadata)
	if err != nil {
		return fmt.Errorf("create %s: %w", to.wal, err)
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	w.SetUnsafeNoFsync() // the copy is disposable
	if err := d.writeSnapshot(w, to.snap()); err != nil {
		return err
	}
	written := d.Applied.Index
	old := raftLog{visit: func(e *raftpb.Entry) error {
		if e.GetIndex() != written+1 || !d.span.has(Position{e.GetTerm(), e.GetIndex()}) {
			return ctx.Err() // applied, or overridden by a new leader
		}
		written++
		return cmp.Or(ctx.Err(), w.Save(&raftpb.HardState{}, []*raftpb.Entry{e}))
	}}
	err = old.read(d.wal)
	if err != nil && (d.LogDamage == "" || written < d.Last.Index) {
		return err
	}
	return w.Save(&raftpb.HardState{Term: proto.Uint64(d.Last.Term), Commit: proto.Uint64(written)}, nil)
}

func (d *Directory) writeSnapshot(w *wal.WAL, dir string) error {
	if d.Applied.Index == 0 { // the log begins by adding the members
		return nil
	}
	lg, state := zap.NewNop(), &raftpb.ConfState{}
	var members []*membership.Member
	for _, m := range d.Members {
		members = append(members, &membership.Member{
			ID: types.ID(m.ID), Attributes: membership.Attributes{Name: m.Name, ClientURLs: m.ClientURLs},
			RaftAttributes: membership.RaftAttributes{PeerURLs: m.PeerURLs, IsLearner: m.Learner},
		})
		if m.Learner {
			state.Learners = append(state.Learners, m.ID)
		} else {
			state.Voters = append(state.Voters, m.ID)
		}
	}
	cluster := membership.NewClusterFromMembers(lg, types.ID(d.Cluster), members)
	index, term := d.Applied.Index, max(d.Applied.Term, 1) // etcd 3.4 does not note the term
	if err := snap.New(lg, dir).SaveSnap(&raftpb.Snapshot{
		Data:     etcdserver.GetMembershipInfoInV2Format(lg, cluster),
		Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: state},
	}); err != nil {
		return err
	}
	return w.SaveSnapshot(&walpb.Snapshot{Index: &index, Term: &term, ConfState: state})
}
