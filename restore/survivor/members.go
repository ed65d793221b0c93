package survivor

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/address"
)

// A memberUpdate is an entry that changes some fields of a member.
type memberUpdate struct {
	Position
	id     uint64
	fields string // JSON
}

// updateOf returns what an entry of etcd 3.5 changes of a member. Its id is 0 for other entries.
func updateOf(e *raftpb.Entry) memberUpdate {
	u := memberUpdate{Position: Position{e.GetTerm(), e.GetIndex()}}
	var change raftpb.ConfChange
	switch data := e.GetData(); {
	case e.GetType() == raftpb.EntryNormal && string(bytesField(data, v2Method)) == "PUT":
		if _, err := fmt.Sscanf(string(bytesField(data, v2Path)), "/0/members/%x/attributes", &u.id); err == nil {
			u.fields = string(bytesField(data, v2Value))
		}
	case e.GetType() != raftpb.EntryConfChange || proto.Unmarshal(data, &change) != nil:
	case change.GetType() == raftpb.ConfChangeAddNode:
		u.id, u.fields = change.GetNodeId(), `{"isLearner":false}`
	case change.GetType() == raftpb.ConfChangeUpdateNode:
		u.id, u.fields = change.GetNodeId(), string(change.GetContext())
	}
	return u
}

type v2Node struct {
	Value    string
	Children map[string]v2Node
}

// updateMembers corrects the members of an etcd 3.5. Before 3.5.20, its database keeps each as it was added:
// perhaps a learner, and without a name (etcd issue 19557). Only raft snapshots and the log have the rest.
func (d *Directory) updateMembers(log *raftLog, start raftSnapshot) {
	if !strings.HasPrefix(d.Version, "3.5.") || !log.continues(start.Index) {
		return
	}
	var store struct{ Root v2Node }
	_ = json.Unmarshal(start.store, &store) // without one, the log has everything
	for i := range d.Members {
		m := &d.Members[i]
		stored, ok := store.Root.Children["0"].Children["members"].Children[strconv.FormatUint(m.ID, 16)]
		if ok {
			m.Learner = false // JSON leaves that out
			d.updateMember(m, stored.Children["raftAttributes"].Value)
			d.updateMember(m, stored.Children["attributes"].Value)
		}
		for _, u := range log.updates {
			if u.id == m.ID && u.Index > start.Index && u.Index <= d.Commit && log.span.has(u.Position) {
				d.updateMember(m, u.fields)
			}
		}
	}
	d.updated = true
}

// updateMember sets fields of a member. Like etcd, it rejects the peer URLs of another one.
func (d *Directory) updateMember(m *dbfile.Member, fields string) {
	next := *m
	next.PeerURLs, next.ClientURLs = slices.Clone(m.PeerURLs), slices.Clone(m.ClientURLs)
	taken := func(o dbfile.Member) bool { return o.ID != m.ID && address.SameSet(o.PeerURLs, next.PeerURLs) }
	if json.Unmarshal([]byte(fields), &next) == nil && !slices.ContainsFunc(d.Members, taken) {
		*m = next
	}
}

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
