package incident

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
)

// PeerState is what is found at a member's peer URL.
type PeerState string

// The states. The last three are the answers of a `steward member start` that waits.
const (
	Silent  PeerState = "silent"
	Serving PeerState = "running"
	Joining PeerState = "joining"
	Empty   PeerState = "empty"
	HasData PeerState = "not empty"
)

// A Peer is another member, as it has answered at its peer URL.
type Peer struct {
	URL   string
	State PeerState
	// Cluster is set if etcd runs there, and Why if it is silent.
	Cluster, Why string
	// Token is the same in two answers only if the member has been empty all the time between them.
	Token string
}

// A Pod is a member that `steward member start` stands before.
type Pod struct {
	Master
	// PeerURLs are all of its own.
	PeerURLs []string
	// Peers are all that the settings, the disk, the store or any answer names, in the order of their URLs.
	// Earlier are those of the look before, which has ended before the store was read for this one.
	Peers, Earlier []Peer
	// HasBackups includes those that cannot be used. SetAside reports that the disk has data from before a
	// join.
	HasBackups, SetAside bool
	Free                 int64
	// Unasked is why running members could not be asked for their quorum.
	Unasked string
	// EndpointProblem is why the configured endpoints cannot rule out a running cluster.
	EndpointProblem string
	// MayFound and MayRestore are the user's permissions.
	MayFound, MayRestore bool
	// Recover is how `steward recover` is typed in a pod.
	Recover func(member string) hint.Text
}

// AtStart is [Choose] without a person, for a member whose etcd is about to start. It returns [Start],
// [Rejoin], [Found], [Restore], or [Refuse] with the reason to wait.
//
// No second cluster is founded as long as all settings name the member with the lowest peer URL, and a
// learner is promoted only once the store lists it. Then the first member knows every voter, and only it
// founds.
func AtStart(p Pod) Choice {
	s := newScene([]Master{p.Master}, Wishes{})
	quorums := slices.DeleteFunc(slices.Clone(s.sides), func(side Side) bool { return !side.Quorum })
	switch {
	case p.Disk.State == NotChecked:
		return refusal("The data could not be checked: "+p.Disk.Unchecked+".", hint.Plain("check the volume"))
	case p.Disk.State == Sound:
		return p.startSound(s, quorums)
	case len(quorums) > 0:
		return p.join(s, quorums)
	case p.Unasked != "":
		return refusal("Other members run, but steward cannot ask them: "+p.Unasked+".",
			hint.Plain("check steward's configuration, and their client URLs"))
	case p.Disk.State != NoData || p.SetAside:
		return p.awaitQuorum()
	}
	return p.found()
}

func (p Pod) startSound(s *scene, quorums []Side) Choice {
	if len(quorums) == 0 || slices.ContainsFunc(quorums, p.Disk.isListedBy) {
		return Choice{Order: Order{Action: Start}, Found: "The data is sound."}
	}
	return p.join(s, quorums)
}

func (d Disk) isListedBy(side Side) bool {
	return d.Cluster == side.Cluster && has(slices.Concat(side.Voters, side.Learners), Member{ID: d.Member})
}

func (p Pod) join(s *scene, quorums []Side) Choice {
	side := quorums[0]
	isUnasked := func(peer Peer) bool {
		isOf := func(other Side) bool { return other.Cluster == peer.Cluster }
		return peer.State == Serving && !slices.ContainsFunc(s.sides, isOf)
	}
	c := s.rejoining(side, p.Master)
	entry, isListed := find(slices.Concat(side.Voters, side.Learners), Member{Name: p.Self.Name})
	if p.Disk.State == NoData {
		c.Found = fmt.Sprintf("%s has no data in %s.", p.Host, p.Disk.Dir)
	}
	c.Does = fmt.Sprintf("Join at %s, with the data of %s.", p.Self.PeerURL, list(labels(side.Members)))
	stake, room := p.Disk.stake(side), lackOfRoom(p.Free, side)
	switch {
	case len(quorums) > 1, slices.ContainsFunc(p.Peers, isUnasked):
		return refusal("Two clusters answer: "+describePeers(p.Peers)+".", hint.Plain("stop the wrong one"))
	case s.differs(side) || slices.Contains(side.Alarms, "CORRUPT"):
		return refusal("The running members do not have the same data.",
			hint.F("in the pod of stewardd: {steward health}"))
	case has(side.Members, p.Self):
		return refusal("Another etcd answers as "+p.Self.Label()+".", hint.Plain("stop one of the two"))
	case isListed && !address.In(p.PeerURLs, entry.PeerURL):
		return refusal(fmt.Sprintf("The cluster has %s at %s, and etcd's settings say %s.", entry.Name, entry.PeerURL,
			p.Self.PeerURL), hint.F("correct them; if it has moved, in the pod of stewardd: {steward member remove %s}", entry.ID))
	case stake != "":
		return refusal(c.Found+" "+stake, hint.F("to join all the same: %s", p.Recover(p.Self.Name)))
	case room != "":
		return refusal(c.Found+" "+room, hint.Plain("enlarge the volume, or replace it by an empty one"))
	}
	return c
}

// awaitQuorum is for a member that has no usable data, while there may be some elsewhere.
func (p Pod) awaitQuorum() Choice {
	found := "There is no quorum to join: " + describePeers(p.Peers) + "."
	holder := p.Self.Name
	for _, side := range p.Sides {
		holder = side.Members[0].Label()
	}
	if p.Disk.State == NoData && len(p.Sides) == 0 && !p.SetAside {
		return refusal(found, hint.Plain("start the silent members, and read the logs of the others"))
	}
	if p.Disk.State == Damaged {
		found = "The data is damaged: " + p.Disk.Damage + ". " + found
	}
	return refusal(found, hint.F("if the other volumes are lost for good: %s", p.Recover(holder)))
}

func describePeers(peers []Peer) string {
	if len(peers) == 0 {
		return "no other member is known"
	}
	var all []string
	for _, peer := range peers {
		state := string(peer.State)
		if peer.State == Serving {
			state += " in cluster " + peer.Cluster
		}
		if peer.Why != "" {
			state += " (" + peer.Why + ")"
		}
		all = append(all, fmt.Sprintf("%s is %s", peer.URL, state))
	}
	return strings.Join(all, "; ")
}

// found decides for an empty member that sees no quorum.
func (p Pod) found() Choice {
	const empty = "All members are empty"
	isInUse := func(peer Peer) bool { return peer.State != Empty }
	store := p.Store
	switch {
	case slices.ContainsFunc(p.Peers, isInUse):
		return p.awaitQuorum()
	case len(p.Peers) > 0 && p.Peers[0].URL < p.Self.PeerURL:
		return refusal(empty+". The first one decides: "+p.Peers[0].URL+".", hint.Plain("read its log"))
	case p.EndpointProblem != "":
		return refusal("A cluster may run at the configured endpoints: "+p.EndpointProblem+".",
			hint.Plain("correct steward's endpoints, login or certificates"))
	case !store.Configured:
		return refusal(empty+", but only a store can tell whether there are others.",
			hint.Plain("configure the store of stewardd here too"))
	case store.Problem != "":
		return refusal(empty+", but the store cannot be read: "+store.Problem+".", hint.Parse(store.Advice))
	case store.Break:
		return refusal(empty+", but the backups have a break in history.",
			hint.F("choose a history: %s", p.Recover(p.Self.Name)))
	case p.HasBackups && store.Recording:
		return refusal(empty+", but a cluster was backed up a moment ago.",
			hint.Plain("this ends 90 seconds after its last backup, unless another cluster uses the store"))
	case p.HasBackups && !p.MayRestore:
		return refusal(empty+", and the store has backups.",
			hint.Plain("to restore the newest, add --restore to this command, and give it the age identity"))
	case !p.HasBackups && !p.MayFound:
		return refusal(empty+", and so is the store.", hint.Plain("to begin a cluster, add --new to this command"))
	case p.Earlier == nil || !slices.Equal(p.Peers, p.Earlier):
		return refusal(empty+". Asking them again.", hint.Text{})
	case p.HasBackups:
		return Choice{Order: Order{Action: Restore}, Found: empty + ".", Does: "Restore the store, " + store.Describe() + "."}
	}
	return Choice{Order: Order{Action: Found}, Found: empty + ", and so is the store.", Does: "Begin a cluster."}
}

// Answered adds the members that prove to be empty to what a person has said, since they need no question.
func (p Pod) Answered(w Wishes) Wishes {
	for _, v := range slices.Concat(Voters([]Master{p.Master}), p.Disk.Voters) {
		isEmpty := func(peer Peer) bool { return peer.State == Empty && v.is(Member{PeerURL: peer.URL}) }
		if slices.ContainsFunc(p.Peers, isEmpty) && !slices.Contains(w.Wiped, v.Label()) {
			w.Wiped = append(slices.Clip(w.Wiped), v.Label())
		}
	}
	return w
}

// InPod is the choice of `steward recover` in a pod.
func InPod(p Pod, w Wishes) Choice {
	w = p.Answered(w)
	hasQuorum := slices.ContainsFunc(p.Sides, func(side Side) bool { return side.Quorum })
	if p.Disk.State == NoData && !hasQuorum {
		return p.foundByPerson(w)
	}
	c := Choose([]Master{p.Master}, w)
	switch c.Action { //nolint:exhaustive // the others are for masters
	case Survive:
		c.Does = "Restart " + p.Self.Name + " as a cluster of one, from its disk or from the store if that goes " +
			"further. The empty members then join."
	case Rejoin, Nothing, AskSilent, AskHistory:
	default:
		return refusal(c.Found, hint.F("see what each member waits for: {kubectl logs POD}"))
	}
	return c
}

// foundByPerson permits one restore. All members must still prove to be empty.
func (p Pod) foundByPerson(w Wishes) Choice {
	p.MayRestore = true
	isChosen := w.Use == UseStore
	hasBreak := p.Store.Break
	p.Store.Break = false
	c := p.found()
	if c.Action == Restore && hasBreak && !isChosen {
		return Choice{
			Order: Order{Action: AskHistory}, Found: "The backups have a break in history.",
			Histories: []History{{Use: UseStore, Text: "the history before it, " + p.Store.Describe()}},
		}
	}
	if isChosen {
		c.Timeline = p.Store.Timeline
	}
	return c
}
