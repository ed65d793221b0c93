package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// membersMax bounds a membersNote.
const membersMax = 64

// membersNote has the member lists that a timeline's recorders have seen, oldest first.
type membersNote struct {
	Lists []memberList `json:"lists"`
}

type memberList struct {
	At time.Time `json:"at"`
	// Revision was the cluster's newest when the list was first seen.
	Revision object.Revision `json:"revision"`
	Members  []Member        `json:"members"`
}

// Member is a member that has started. etcd never gives its ID to another one.
type Member struct {
	ID string `json:"id"`
	object.ClusterMember
}

// SameMembers reports whether two lists are equal.
func SameMembers(a, b []Member) bool {
	return slices.EqualFunc(a, b, func(x, y Member) bool {
		return x.ID == y.ID && x.Name == y.Name && slices.Equal(x.PeerURLs, y.PeerURLs) &&
			slices.Equal(x.ClientURLs, y.ClientURLs)
	})
}

func (n membersNote) newest() (last memberList) {
	if len(n.Lists) > 0 {
		last = n.Lists[len(n.Lists)-1]
	}
	return last
}

func (l memberList) has(id string) bool {
	return slices.ContainsFunc(l.Members, func(m Member) bool { return m.ID == id })
}

// joinedAfter reports whether the member of a name was first listed after a time, under its present ID.
func (n membersNote) joinedAfter(name string, at time.Time) bool {
	for _, m := range n.newest().Members {
		hadIt := func(list memberList) bool { return list.has(m.ID) && !list.At.After(at) }
		if m.Name == name {
			return !n.Lists[0].At.After(at) && !slices.ContainsFunc(n.Lists, hadIt)
		}
	}
	return false
}

// NoteMembers adds a cluster's members to its timeline, unless they are the last ones there.
func NoteMembers(ctx context.Context, r *repo.Repo, t object.Timeline, rev object.Revision, members []Member,
) error {
	key := noteKey(t, membersKind)
	stored, _, err := getSigned[membersNote](ctx, &History{repo: r}, key, membersKind)
	note := cmp.Or(stored, new(membersNote))
	if err != nil || SameMembers(note.newest().Members, members) {
		return err
	}
	lists := append(note.Lists, memberList{At: time.Now().UTC(), Revision: rev, Members: members})
	return putNote(ctx, r, key, membersKind, membersNote{lists[max(0, len(lists)-membersMax):]})
}

// MembersAt returns the members of a restore point that begins with a snapshot: the last that were noted
// after it, up to a revision and a time, or else its own. A zero time is no limit.
func MembersAt(ctx context.Context, r *repo.Repo, m *object.Manifest, rev object.Revision, at time.Time,
) ([]object.ClusterMember, error) {
	note, _, err := getSigned[membersNote](ctx, &History{repo: r}, noteKey(m.Timeline, membersKind),
		membersKind)
	return cmp.Or(note, new(membersNote)).after(m, rev, at), err
}

// after is MembersAt. m may be nil.
func (n membersNote) after(m *object.Manifest, rev object.Revision, at time.Time) []object.ClusterMember {
	m = cmp.Or(m, new(object.Manifest))
	for _, list := range slices.Backward(n.Lists) {
		if list.Revision > rev || !at.IsZero() && list.At.After(at) {
			continue
		}
		isOlder := cmp.Or(cmp.Compare(list.Revision, m.Database.Revision), list.At.Compare(m.ID.Time())) < 0
		mayBeStale := !m.Source.Quorum && !IsImport(m) // its member may have missed its own removal
		if isOlder && !mayBeStale || len(list.Members) == 0 {
			break
		}
		var all []object.ClusterMember
		for _, member := range list.Members {
			all = append(all, member.ClusterMember)
		}
		return all
	}
	return m.Source.Members
}

// Lists reports whether a reader of the default restore point finds a member of a cluster.
func (h *History) Lists(cluster object.ClusterID, member uint64) bool {
	chosen, exists := h.Default()
	if !exists || h.main == nil || chosen != h.main.side.Timeline || chosen.Cluster != cluster {
		return false
	}
	noted := h.main.members.newest().Members
	i := slices.IndexFunc(noted, func(m Member) bool { return m.ID == fmt.Sprintf("%016x", member) })
	return i >= 0 && slices.ContainsFunc(h.main.lastMembers(), func(m object.ClusterMember) bool {
		return slices.Equal(m.PeerURLs, noted[i].PeerURLs)
	})
}

// lastMembers returns the last known members of a line.
func (l *line) lastMembers() []object.ClusterMember {
	return l.members.after(l.last, object.RevisionMax, time.Time{})
}

// Revived returns why a cluster with these members does not continue a timeline; "" if it may. A member that
// the timeline has lost shows that it follows a member which was forced to form a cluster of its own.
func (h *History) Revived(t object.Timeline, members []Member) string {
	l := find(h.lines, t)
	if l == nil || l.members.revivedIn(members) == nil {
		return ""
	}
	return "the backups follow a cluster that has split off from " + strings.Join(l.members.revivedIn(members), ", ")
}

// revivedIn returns the names of the members that the last list has lost, if it is a minority of them all.
func (n membersNote) revivedIn(members []Member) (names []string) {
	for _, m := range members {
		had := func(list memberList) bool { return list.has(m.ID) }
		if !had(n.newest()) && slices.ContainsFunc(n.Lists, had) {
			names = append(names, m.Name)
		}
	}
	isForeign := func(m Member) bool { return !memberList{Members: members}.has(m.ID) }
	if 2*len(names) <= len(members) || slices.ContainsFunc(n.newest().Members, isForeign) {
		return nil
	}
	slices.Sort(names)
	return names
}

// noteSplit keeps the members of a stray that has split off from a line, after those of that line.
func (h *History) noteSplit(ctx context.Context, c Cluster, from *line) error {
	if len(c.MemberIDs) == 0 || c.ID != from.side.Timeline.Cluster || !c.lacksQuorumOf(from) {
		return nil
	}
	own := memberList{At: h.now.UTC(), Revision: c.Revision}
	for i, id := range c.MemberIDs {
		own.Members = append(own.Members, Member{fmt.Sprintf("%016x", id), c.Members[i]})
	}
	return putNote(ctx, h.repo, splitKey, membersKind, membersNote{[]memberList{from.members.newest(), own}})
}

// Forced returns the IDs of the members that have run as a cluster of their own, while the others went on.
func (h *History) Forced() (ids []string) {
	if h.main == nil {
		return nil
	}
	id := h.main.side.Timeline.Cluster
	notes := []membersNote{*cmp.Or(h.split, new(membersNote))}
	for _, l := range h.lines {
		if l.side.Timeline.Cluster == id {
			notes = append(notes, l.members)
		}
	}
	for _, note := range notes {
		if note.revivedIn(h.newestOf(id).members.newest().Members) == nil {
			continue
		}
		for _, m := range note.newest().Members {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func namesOf(members []object.ClusterMember) string {
	var names []string
	for _, m := range members {
		names = append(names, cmp.Or(m.Name, "one that never started"))
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
