package recovery

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
)

// This exploration takes a look and a join in one step each. In exchange it has volumes that return, a
// second installation on the same store, outages of the store, and a person who types what the logs say.

const maxClusters = 3

// A replica is one pod with its volume. Clusters are numbered from 1 in the order of their founding.
type replica struct {
	cluster                    int8 // of its data; 0 if it has none
	isDamaged, isAway, isUp    bool
	seen, stored               int8  // of its Memory
	overruled                  uint8 // likewise, a bit for each cluster
	hasMetSuccessor, hasPerson bool  // the oracle's own notes
}

// A deployment is the whole state of an installation and its store.
type deployment struct {
	replicas [size]replica
	voters   [maxClusters + 1]uint8
	newest   int8
	// stored has a bit for each cluster with a backup, and current is the store's.
	stored              uint8
	current             int8
	storedVoters        uint8
	isStoreDown, hasGap bool
}

// A blindness leaves out one kind of fact, as release 0.5.0 did, to show that the exploration notices.
type blindness struct{ source, store, memory, gap, answers bool }

// firstCluster returns a deployment whose store has one cluster of three voters.
func firstCluster(replicas ...replica) deployment {
	d := deployment{voters: [maxClusters + 1]uint8{1: 1<<size - 1}, newest: 1}
	copy(d.replicas[:], replicas)
	d.store(1)
	return d
}

func nameOf(i int) string { return fmt.Sprint("etcd-", i) }

func clusterID(c int8) string {
	if c == 0 {
		return ""
	}
	return fmt.Sprint(c)
}

func clusterOf(id string) int8 { return int8(strings.Index("123", id)+1) * int8(len(id)) }

func membersOf(mask uint8) (all []Member) {
	for i := range size {
		if mask&(1<<i) != 0 {
			all = append(all, Member{Name: nameOf(i), PeerURL: urlOf(i), ID: fmt.Sprint(i)})
		}
	}
	return all
}

func (s *deployment) side(c int8) Side {
	var up uint8
	for i, n := range s.replicas {
		if n.isUp && n.cluster == c {
			up |= 1 << i
		}
	}
	side := Side{Cluster: clusterID(c), Members: membersOf(up), Voters: membersOf(s.voters[c])}
	side.Revision = int64(c) * 1e9
	side.Quorum = len(side.Members) > len(side.Voters)/2
	return side
}

// store makes a cluster the current one if a restore has made it, or a person has kept it.
func (s *deployment) store(c int8) {
	isKept := func(n replica) bool { return n.cluster == c && n.isUp && n.overruled&(1<<s.current) != 0 }
	if s.stored&(1<<c) == 0 && c > s.current || slices.ContainsFunc(s.replicas[:], isKept) {
		s.current = c
	}
	s.stored |= 1 << c
	if s.current == c {
		s.storedVoters, s.hasGap = s.voters[c], false
	}
}

// copyPod stands for the first pod of another installation, whose settings name only itself.
const copyPod = size

func (s *deployment) look(i int, blind blindness) Pod {
	p := Pod{
		Master:   Master{Host: nameOf(i), Self: Member{Name: nameOf(i), PeerURL: urlOf(i)}, PlanStatus: none},
		PeerURLs: []string{urlOf(i)}, Peers: []Peer{}, Free: 1 << 30, MayRestore: true,
		Shell: host.Shell{Program: "steward", InKubernetes: true},
	}
	p.Disk.State = NoData
	if i != copyPod {
		s.lookAtDisk(i, &p, blind)
	}
	for j, n := range s.replicas {
		isStored := !s.isStoreDown && s.storedVoters&(1<<j) != 0
		peer := Peer{Name: nameOf(j), URL: urlOf(j), State: HasData, Cluster: clusterID(n.cluster)}
		peer.OnlyStored = i == copyPod && !blind.source
		switch {
		case n.isAway:
			peer.State, peer.Cluster = Silent, ""
		case n.isUp:
			peer.State = Serving
		case n.cluster == 0:
			peer.State = Empty
		}
		if j != i && (i != copyPod || isStored) {
			p.Peers = append(p.Peers, peer)
		}
	}
	for c := range s.newest {
		side := s.side(c + 1)
		leads := func(peer Peer) bool { return peer.State == Serving && peer.Cluster == side.Cluster }
		if side.Has(p.Self) || slices.ContainsFunc(p.Peers, leads) {
			p.Sides = append(p.Sides, side)
		}
	}
	p.Earlier = p.Peers
	s.lookAtStore(&p, blind)
	return p
}

func (s *deployment) lookAtDisk(i int, p *Pod, blind blindness) {
	n := s.replicas[i]
	if n.cluster == 0 {
		return
	}
	revision := int64(n.cluster) * 1e9
	p.Self.ID, p.Running = fmt.Sprint(i), n.isUp
	p.Disk = Disk{
		State: Sound, Cluster: clusterID(n.cluster), Member: p.Self.ID,
		Voters: membersOf(s.voters[n.cluster]), Revision: revision, Reach: revision,
		SurplusStatus: none, Written: time.Unix(int64(n.cluster), 0),
	}
	switch {
	case n.isUp:
		p.Disk.State = InUse
	case n.isDamaged:
		p.Disk.State = Damaged
	}
	p.Memory = Memory{Cluster: p.Disk.Cluster}
	if !blind.memory {
		p.Memory.Seen, p.Memory.Stored = clusterID(n.seen), clusterID(n.stored)
	}
	for c := range int8(maxClusters + 1) {
		if n.overruled&(1<<c) != 0 {
			p.Memory.Overruled = append(p.Memory.Overruled, clusterID(c))
		}
	}
}

func (s *deployment) lookAtStore(p *Pod, blind blindness) {
	latest := s.current
	p.Store = Store{Configured: true, Problem: "it is down"}
	if s.isStoreDown {
		return
	}
	p.HasBackups = true
	p.Store = Store{
		State: fact.Read, Configured: true, Cluster: clusterID(latest), Revision: int64(latest) * 1e9,
		Members: membersOf(s.storedVoters), Recording: s.side(latest).Quorum,
	}
	if s.hasGap && !blind.gap {
		p.Recorded = p.Store.Revision + 1
	}
	if blind.store {
		return
	}
	p.Store.Clusters = timeline.Clusters{{
		ID: p.Store.Cluster, ClusterVerdict: timeline.ClusterVerdict{Relation: timeline.RelationContinues},
		Since: time.Unix(int64(latest), 0), IsTrusted: true,
	}}
	for c := range int8(maxClusters + 1) {
		if c != latest && s.stored&(1<<c) != 0 {
			verdict := timeline.ClusterVerdict{
				Relation: timeline.RelationReplaced, Successor: p.Store.Cluster,
			}
			p.Store.Clusters = append(p.Store.Clusters,
				timeline.StoredCluster{ID: clusterID(c), ClusterVerdict: verdict, Revision: int64(c) * 1e9})
		}
	}
}

// A walker visits every deployment that can be reached. before has the steps without a fault, backwards.
type walker struct {
	blindness
	before map[deployment][]deployment
	// queue has those that the faults so far lead to, and worse those after one more.
	queue, worse []deployment
	copies       map[deployment]bool
	violation    string
	waits        map[Wait]bool
}

func (e *walker) reach(from deployment, isCalm bool, change func(*deployment)) {
	to := from
	change(&to)
	_, isKnown := e.before[to]
	if !isKnown {
		e.before[to] = nil
		e.queue = append(e.queue, to)
	}
	if isCalm && to != from {
		e.before[to] = append(e.before[to], from)
	}
}

var zeroFields = regexp.MustCompile(`\w+:(false|0)\b ?`)

func (e *walker) violate(rule string, s deployment) {
	if e.violation == "" {
		e.violation = fmt.Sprintf("%s: %s", rule, zeroFields.ReplaceAllString(fmt.Sprintf("%+v", s), ""))
	}
}

func (e *walker) events(s deployment) {
	fault := func(change func(*deployment)) {
		after := s
		change(&after)
		e.worse = append(e.worse, after)
	}
	fault(func(s *deployment) { s.isStoreDown = true })
	fault(func(s *deployment) { s.replicas = [size]replica{} })
	fault(func(s *deployment) { s.replicas, s.hasGap = [size]replica{}, true })
	e.reach(s, true, func(s *deployment) { s.isStoreDown = false })
	for i := range s.replicas {
		fault(func(s *deployment) { s.replicas[i] = replica{isAway: s.replicas[i].isAway} })
		fault(func(s *deployment) { s.replicas[i].isUp = false })
		fault(func(s *deployment) {
			s.replicas[i].isUp, s.replicas[i].isDamaged = false, s.replicas[i].cluster != 0
		})
		fault(func(s *deployment) { s.replicas[i].isUp, s.replicas[i].isAway = false, true })
		fault(func(s *deployment) {
			for j := range s.replicas {
				if j != i {
					s.replicas[j].isUp, s.replicas[j].isAway = false, true
				}
			}
		})
		e.reach(s, false, func(s *deployment) { s.replicas[i].isAway = false }) // nobody can count on that
	}
	for c := range s.newest {
		if s.side(c+1).Quorum && !s.isStoreDown {
			e.reach(s, true, func(s *deployment) { s.store(c + 1) })
		}
	}
}

// take applies a choice, and what the volume remembers with it.
func (e *walker) take(s deployment, i int, p Pod, c Choice) {
	e.reach(s, true, func(s *deployment) {
		n, m := &s.replicas[i], p.Remembered(c)
		n.seen, n.stored, n.overruled = clusterOf(m.Seen), clusterOf(m.Stored), 0
		for _, id := range m.Overruled {
			n.overruled |= 1 << clusterOf(id)
		}
		for later := n.cluster + 1; n.cluster != 0 && later <= s.newest; later++ {
			isMet := s.side(later).Quorum && s.voters[later]&s.voters[n.cluster] != 0
			n.hasMetSuccessor = n.hasMetSuccessor || isMet
		}
		switch c.Action { //nolint:exhaustive // the others change nothing
		case Start:
			n.isUp = true
			n.hasPerson = n.hasPerson || c.Use == UseSurvivor
		case Rejoin:
			joined := s.replicas[slices.IndexFunc(membersOf(1<<size-1), func(m Member) bool {
				return slices.Contains(c.Endpoints, m.Name)
			})].cluster
			if !s.isStoreDown && c.Wait == "" { // a learner is promoted only once the store lists it
				*n = replica{cluster: joined, isUp: true}
				s.voters[joined] |= 1 << i
				s.store(joined)
			}
		case Survive, Restore:
			if s.newest < maxClusters && c.Wait == "" {
				s.newest++
				*n = replica{cluster: s.newest, isUp: true}
				s.voters[s.newest] = 1 << i
			}
		}
	})
}

func (e *walker) look(s deployment, i int) Pod {
	p := s.look(i, e.blindness)
	for _, side := range p.Sides {
		for j := range side.Members {
			side.Members[j].Endpoint = side.Members[j].Name
		}
	}
	return p
}

func (e *walker) member(s deployment, i int) {
	n, p := s.replicas[i], e.look(s, i)
	if n.isUp { // health names this command for a member without a quorum, or of a cluster that has a rival
		if !s.side(n.cluster).Quorum || len(p.Sides) > 1 {
			e.recover(s, i, Wishes{})
		}
		return
	}
	c := AtStart(p)
	isGivenUp := n.cluster < s.current || s.stored&(1<<n.cluster) != 0
	isReplaced := !s.isStoreDown && n.cluster != s.current && isGivenUp
	switch {
	case c.Action == Start && !n.hasPerson && isReplaced:
		e.violate("a member starts on a replaced cluster", s)
	case c.Action == Start && !n.hasPerson && n.hasMetSuccessor:
		e.violate("a member forgets its successor", s)
	case c.Action != Start && p.Disk.State == Sound && s.newest == 1:
		e.violate("a sound member of the only cluster waits", s)
	case c.Action == Rejoin && n.cluster != 0 && !n.isDamaged:
		e.violate("sound data is given up without a person", s)
	case c.Action == Restore && s.hasGap:
		e.violate("recorded writes are left out without a person", s)
	case c.Action == Refuse && c.Wait != WaitAgain && len(c.Next.Commands()) == 0:
		e.violate("a wait names no command: "+c.Found, s)
	}
	e.waits[c.Wait] = true
	e.take(s, i, p, c)
	for _, command := range c.Next.Commands() {
		words := command.Words
		if !slices.Contains(words, "recover") {
			continue
		}
		value := func(flag string) string { return append(words, flag, "")[slices.Index(append(words, flag), flag)+1] }
		e.recover(s, int(value("-it")[len("etcd-")]-'0'), Wishes{Use: value("--use"), Gone: strings.Split(value("--gone"), ",")})
	}
}

// recover answers that silent members are gone, and tries each history that it is offered.
func (e *walker) recover(s deployment, i int, w Wishes) {
	if e.answers {
		w = Wishes{}
	}
	p := e.look(s, i)
	c := InPod(p, w)
	if c.Action == AskSilent && !e.answers {
		w.Gone = append(w.Gone, c.Silent...)
		c = InPod(p, w)
	}
	if c.Action == AskHistory && w.Use == "" && !e.answers {
		for _, h := range c.Histories {
			e.recover(s, i, Wishes{Use: h.Use, Gone: w.Gone})
		}
	}
	if c.Wait == WaitReplaced && w.Use == "" && p.Running && !e.answers {
		e.recover(s, i, Wishes{Use: p.Self.Name})
	}
	if c.Action.Weight() > 0 {
		e.take(s, i, p, c)
	}
}

func (e *walker) secondInstallation(s deployment) {
	for i, n := range s.replicas { // it cannot see the others' volumes
		s.replicas[i] = replica{cluster: n.cluster, isAway: n.isAway, isUp: n.isUp}
	}
	if e.copies[s] {
		return
	}
	e.copies[s] = true
	p := e.look(s, copyPod)
	c := AtStart(p)
	e.waits[c.Wait] = true
	isLiving := slices.ContainsFunc(p.Peers, func(peer Peer) bool { return peer.State == Serving })
	byPerson := InPod(p, Wishes{Use: UseStore, Gone: labels(membersOf(1<<size - 1))})
	if c.Action != Refuse && isLiving || c.Action == Rejoin || isLiving && byPerson.Action != Refuse {
		e.violate("a copy acts beside the original", s)
	}
}

// isWhole reports whether all pods that are there run one cluster with a quorum.
func (s *deployment) isWhole() bool {
	there := slices.DeleteFunc(slices.Clone(s.replicas[:]), func(n replica) bool { return n.isAway })
	isApart := func(n replica) bool { return !n.isUp || n.cluster != there[0].cluster }
	return len(there) == 0 || !slices.ContainsFunc(there, isApart) && s.side(there[0].cluster).Quorum
}

// checkExits finds a deployment from which nothing that the logs say leads to a whole cluster.
func (e *walker) checkExits() {
	hasExit := map[deployment]bool{}
	var queue []deployment
	for s := range e.before {
		if s.isWhole() {
			hasExit[s], queue = true, append(queue, s)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, s := range e.before[queue[0]] {
			if !hasExit[s] {
				hasExit[s], queue = true, append(queue, s)
			}
		}
	}
	for s := range e.before {
		if !hasExit[s] && s.newest < maxClusters { // beyond that, the exploration founds no further cluster
			e.violate("a wait has no exit", s)
		}
	}
}

func exploreRecoveries(blind blindness, faults int) *walker {
	e := &walker{
		blindness: blind, before: map[deployment][]deployment{}, copies: map[deployment]bool{},
		waits: map[Wait]bool{},
	}
	up := replica{cluster: 1, isUp: true}
	e.worse = []deployment{firstCluster(up, up, up)}
	for range faults + 1 {
		for _, s := range e.worse {
			e.reach(s, false, func(*deployment) {})
		}
		for e.worse = nil; len(e.queue) > 0 && e.violation == ""; e.queue = e.queue[1:] {
			s := e.queue[0]
			e.events(s)
			e.secondInstallation(s)
			for i, n := range s.replicas {
				if !n.isAway {
					e.member(s, i)
				}
			}
		}
	}
	if e.violation == "" {
		e.checkExits()
	}
	return e
}

func TestInterleavingsOfRecoveries(t *testing.T) {
	t.Parallel()
	faults := 2
	if lab.Soaking() {
		faults = 3
	} else if testing.Short() {
		faults = 1
	}
	e := exploreRecoveries(blindness{}, faults)
	t.Logf("%d states", len(e.before))
	if e.violation != "" {
		t.Error(e.violation)
	}
	for _, w := range []Wait{
		WaitStranger, WaitReplaced, WaitQuorum, WaitSilent, WaitHistory, WaitStake, WaitTwoClusters,
	} {
		if !e.waits[w] && faults > 1 {
			t.Errorf("no member waits for the reason %q", w)
		}
	}
}

func TestInterleavingsOfRecoveriesNeedEachRule(t *testing.T) {
	for blind, want := range map[blindness]string{
		{source: true}:  "a copy acts beside the original",
		{store: true}:   "a member starts on a replaced cluster",
		{memory: true}:  "a member forgets its successor",
		{gap: true}:     "recorded writes are left out",
		{answers: true}: "a wait has no exit",
	} {
		got := exploreRecoveries(blind, 2).violation
		if !strings.HasPrefix(got, want) {
			t.Errorf("%+v: found %q, want %q", blind, got, want)
		}
	}
}
