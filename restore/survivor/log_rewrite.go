package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap/snappb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// commitLast marks the last entry of a copy's log as committed. Otherwise a forced etcd throws away all
// entries after the last index that it knows to be committed, and acknowledged writes are among them. Raft
// allows it: a new leader with this log would commit the same entries.
func commitLast(copied files) (err error) {
	defer func() {
		if r := recover(); r != nil { // etcd's packages panic on a damaged log
			err = fmt.Errorf("commit the last entry: %v", r)
		}
	}()
	lg, walDir := zap.NewNop(), copied.wal
	known, err := wal.ValidSnapshotEntries(lg, walDir)
	if err != nil {
		return fmt.Errorf("read the write-ahead log: %w", err)
	}
	start := &walpb.Snapshot{}
	newest, err := snap.New(lg, copied.snap()).LoadNewestAvailable(known)
	if err != nil && !errors.Is(err, snap.ErrNoSnapshot) {
		return fmt.Errorf("read the raft snapshot: %w", err)
	}
	if newest != nil {
		start.Index = new(newest.GetMetadata().GetIndex())
		start.Term = new(newest.GetMetadata().GetTerm())
	}
	w, state, entries, err := openWAL(lg, walDir, start)
	if err != nil {
		return fmt.Errorf("open the write-ahead log: %w", err)
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	if len(entries) == 0 || entries[len(entries)-1].GetIndex() <= state.GetCommit() {
		return nil
	}
	last := entries[len(entries)-1]
	return errors.Join(w.Save(&raftpb.HardState{
		Term: new(max(state.GetTerm(), last.GetTerm())), Vote: new(state.GetVote()),
		Commit: new(last.GetIndex()),
	}, nil), w.Sync())
}

// openWAL opens a log for writing, and repairs an incomplete last record once, as etcd does when it starts.
func openWAL(lg *zap.Logger, dir string, start *walpb.Snapshot) (w *wal.WAL, state *raftpb.HardState,
	entries []*raftpb.Entry, err error,
) {
	for range 2 {
		if w, err = wal.Open(lg, dir, start); err != nil {
			return nil, nil, nil, err
		}
		if _, state, entries, err = w.ReadAll(); err == nil {
			return w, state, entries, nil
		}
		_ = w.Close()
		if !errors.Is(err, io.ErrUnexpectedEOF) || !wal.Repair(lg, dir) {
			break
		}
	}
	return nil, nil, nil, err
}

// rewriteLog gives a copy of the database a raft snapshot at its own index, and a log with the entries after
// it. Leaving newer snapshots out would not do: etcd purges the old ones, and 3.7 reads them from the log.
func (d *Directory) rewriteLog(ctx context.Context, to files) (err error) {
	metadata, err := proto.Marshal(&etcdserverpb.Metadata{
		NodeID: new(uint64(d.Member)), ClusterID: new(uint64(d.Cluster)),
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
	return w.Save(&raftpb.HardState{Term: new(d.Last.Term), Commit: new(written)}, nil)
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

// raftSnapshot is where etcd begins to read its log. The zero value is the beginning of the cluster.
type raftSnapshot struct {
	Position
	store []byte // etcd's v2 store, as JSON
}

// newestSnapshot returns the newest raft snapshot of a log whose file is whole.
func (f files) newestSnapshot(log *raftLog) raftSnapshot {
	for _, at := range slices.Backward(log.snapshots) {
		name := filepath.Join(f.snap(), fmt.Sprintf("%016x-%016x.snap", at.Term, at.Index))
		var file snappb.Snapshot
		b, err := rootdir.ReadFile(name, maxRaftSnapshot)
		if err == nil && proto.Unmarshal(b, &file) == nil && len(file.GetData()) > 0 &&
			file.GetCrc() == crc32.Checksum(file.GetData(), crc32.MakeTable(crc32.Castagnoli)) {
			return raftSnapshot{at, bytesField(file.GetData(), snapData)}
		}
	}
	return raftSnapshot{}
}

// hasSnapshotAfter reports whether the member has made a raft snapshot of a later entry. It only does that
// for entries in its log. One from the leader comes with a database.
func (f files) hasSnapshotAfter(last uint64) bool {
	names, _ := rootdir.Names(f.snap()) // without them, there is no such sign
	return slices.ContainsFunc(names, func(name string) bool {
		var at Position
		_, err := fmt.Sscanf(name, "%016x-%016x.snap", &at.Term, &at.Index)
		return err == nil && at.Index > last && !slices.Contains(names, fmt.Sprintf("%016x.snap.db", at.Index))
	})
}

// findObstacle returns why etcd would not start on the files as they are, or "" (server/v3
// etcdserver/bootstrap.go, recoverSnapshot).
func (d *Directory) findObstacle(log *raftLog, start raftSnapshot) string {
	switch {
	case d.Base != "":
		return "its database is damaged, and " + d.Base + " stands in for it"
	case d.LogDamage != "":
		return "its write-ahead log is damaged"
	}
	if n := len(log.snapshots); n > 0 && log.snapshots[n-1].Index > d.Applied.Index {
		index := log.snapshots[n-1].Index
		// A database that the leader has sent replaces the old one at the start.
		if !disk.Exists(filepath.Join(d.snap(), fmt.Sprintf("%016x.snap.db", index))) {
			return fmt.Sprintf("its database (index %d) is older than its raft snapshot (%d)", d.Applied.Index, index)
		}
	}
	if max(log.named, log.span.after) > start.Index {
		return "it has no raft snapshot that its write-ahead log continues"
	}
	return ""
}
