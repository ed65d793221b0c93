package survivor

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
)

// loggedMembers returns the members of a directory whose database has lost them: those of its raft snapshot,
// with the changes in its log.
func (d *Directory) loggedMembers(ctx context.Context, log *raftLog, start raftSnapshot) []dbfile.Member {
	members := map[uint64]dbfile.Member{}
	update := func(id uint64, fields []byte) {
		m := members[id]
		m.Learner = false // JSON leaves that out
		if json.Unmarshal(fields, &m) == nil {
			m.ID = id
			members[id] = m
		}
	}
	var store struct{ Root v2Node }
	_ = json.Unmarshal(start.store, &store) // without one, the log has everything
	for name, stored := range store.Root.Children["0"].Children["members"].Children {
		id, _ := strconv.ParseUint(name, 16, 64)
		update(id, []byte(stored.Children["attributes"].Value))
		update(id, []byte(stored.Children["raftAttributes"].Value))
	}
	log.again(ctx, d.wal, func(e *raftpb.Entry) {
		var change raftpb.ConfChange
		switch {
		case e.GetType() != raftpb.EntryConfChange || e.GetIndex() <= start.Index:
		case proto.Unmarshal(e.GetData(), &change) != nil:
		case change.GetType() == raftpb.ConfChangeRemoveNode:
			delete(members, change.GetNodeId())
		default:
			update(change.GetNodeId(), change.GetContext())
		}
	})
	var all []dbfile.Member
	for _, id := range slices.Sorted(maps.Keys(members)) {
		all = append(all, members[id])
	}
	return all
}
