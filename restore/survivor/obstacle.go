package survivor

import (
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/server/v3/etcdserver/api/snap/snappb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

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
