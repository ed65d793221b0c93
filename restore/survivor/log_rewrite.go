package survivor

import (
	"errors"
	"fmt"
	"io"

	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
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
		start.Index = proto.Uint64(newest.GetMetadata().GetIndex())
		start.Term = proto.Uint64(newest.GetMetadata().GetTerm())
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
		Term: proto.Uint64(max(state.GetTerm(), last.GetTerm())), Vote: proto.Uint64(state.GetVote()),
		Commit: proto.Uint64(last.GetIndex()),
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
