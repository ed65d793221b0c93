package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/fact"
)

const size = 3

// A slot is one pod with its volume, and its entry in the member list.
type slot struct {
	// disk is the incarnation of the member whose data the volume has; 0 if it is empty. It is of cluster.
	disk, cluster int8
	// listed is the incarnation in the newest cluster's member list; 0 if there is none.
	listed  int8
	isVoter bool
	// isStored reports that the store lists a member at this URL, and isNoted that it lists this very one.
	isStored, isNoted bool
	phase             phase
	token             int8
}

type phase int8

const (
	isLooking phase = iota
	isLeaving
	isAdding
	isStarting
	isServing
)

// A look is the first pod's, which reads the store and asks each peer in a step of its own.
type look struct {
	step   int8 // 0 before the store; then the next peer
	stored [size]bool
	any    bool
	heard  [size]heard
}

type heard struct {
	state PeerState // "" if it is not known, or not asked yet
	token int8
}

// A set is the whole state of three pods, a store and stewardd.
type set struct {
	slots         [size]slot
	now, earlier  look
	hasEarlier    bool
	isFounding    bool
	cluster       int8
	hasBackups    bool
	losses, kills int8
	removals      int8
}

// A protocol can leave a safeguard out, to show that the exploration notices.
type protocol struct{ asksOnce, promotesUnlisted bool }

func urlOf(i int) string { return fmt.Sprintf("http://etcd-%d:2380", i) }

func (s *set) serves(i int) bool {
	x := s.slots[i]
	return x.phase == isServing && x.cluster == s.cluster && x.disk == x.listed
}

func (s *set) hasQuorum() bool {
	voters, up := 0, 0
	for i, x := range s.slots {
		if x.listed != 0 && x.isVoter {
			voters++
			if s.serves(i) {
				up++
			}
		}
	}
	return up > voters/2
}

func (s *set) answerOf(i int) heard {
	switch x := s.slots[i]; {
	case x.phase == isServing:
		return heard{state: Serving}
	case x.phase != isLooking:
		return heard{Joining, x.token}
	case x.disk != 0:
		return heard{HasData, x.token}
	default:
		return heard{Empty, x.token}
	}
}

func (l look) peers() []Peer {
	all := []Peer{}
	for i, h := range l.heard {
		if h.state != "" {
			all = append(all, Peer{URL: urlOf(i), State: h.state, Cluster: "c", Token: fmt.Sprint(h.token)})
		}
	}
	return all
}

// pod returns the facts of a look. Its settings name only the first member, which is the least that they may.
func (s *set) pod(i int, l look, seesQuorum bool) Pod {
	p := Pod{
		Master: Master{Self: Member{Name: "self", PeerURL: urlOf(i)}, Disk: Disk{State: NoData}},
		Peers:  l.peers(), HasBackups: l.any, Free: 1 << 30, MayFound: true, MayRestore: true,
	}
	p.Store.Configured, p.Store.State = true, fact.Found(l.any).State
	x := s.slots[i]
	if x.disk != 0 {
		p.Disk = Disk{State: Sound, Cluster: strings.Repeat("c", int(s.cluster-x.cluster)+1), Member: fmt.Sprint(i, x.disk)}
		p.Disk.SurplusStatus = none
	}
	if !seesQuorum {
		return p
	}
	side := Side{Cluster: "c", Quorum: true}
	for j, other := range s.slots {
		m := Member{Name: fmt.Sprint(j), PeerURL: urlOf(j), ID: fmt.Sprint(j, other.listed)}
		if other.listed != 0 {
			side.Voters = append(side.Voters, m)
		}
		if s.serves(j) {
			side.Members = append(side.Members, m)
		}
	}
	p.Sides = []Side{side}
	return p
}

// An explorer visits every state that can be reached.
type explorer struct {
	protocol
	seen      map[set]bool
	answers   map[question]Action
	queue     []set
	violation string
	healed    int // states with three voters and no fault left to come
}

// A question has all that one choice depends on. Most are asked in many states.
type question struct {
	slots                  [size]slot
	cluster                int8
	pod                    int
	now, earlier           look
	hasEarlier, seesQuorum bool
}

func (e *explorer) ask(q question) Action {
	action, isKnown := e.answers[q]
	if isKnown {
		return action
	}
	p := (&set{slots: q.slots, cluster: q.cluster}).pod(q.pod, q.now, q.seesQuorum)
	if q.hasEarlier {
		p.Earlier = q.earlier.peers()
	}
	e.answers[q] = AtStart(p).Action
	return e.answers[q]
}

func (e *explorer) reach(s set, change func(*set)) {
	change(&s)
	if !e.seen[s] {
		e.seen[s] = true
		e.queue = append(e.queue, s)
	}
}

func (e *explorer) run(start set) {
	e.reach(start, func(*set) {})
	for len(e.queue) > 0 && e.violation == "" {
		s := e.queue[len(e.queue)-1]
		e.queue = e.queue[:len(e.queue)-1]
		for i := range s.slots {
			e.faults(s, i)
			e.daemon(s, i)
			e.member(s, i)
		}
		isLacking := func(x slot) bool { return !x.isVoter || x.disk != x.listed }
		if s.losses == 0 && !slices.ContainsFunc(s.slots[:], isLacking) {
			e.healed++
		}
	}
}

func (s *set) restart(i int) {
	s.slots[i].phase = isLooking
	s.slots[i].token++
	if i == 0 {
		s.now, s.earlier, s.hasEarlier, s.isFounding = look{}, look{}, false, false
	}
}

func (e *explorer) faults(s set, i int) {
	if s.kills > 0 {
		e.reach(s, func(s *set) { s.kills--; s.restart(i) })
	}
	if s.losses > 0 && s.slots[i].disk != 0 {
		e.reach(s, func(s *set) { s.losses--; s.restart(i); s.slots[i].disk, s.slots[i].cluster = 0, 0 })
	}
	rest := slices.Delete(slices.Clone(s.slots[:]), i, i+1)
	others := slices.ContainsFunc(rest, func(x slot) bool { return x.isVoter })
	if s.removals > 0 && s.hasQuorum() && s.slots[i].listed != 0 && others {
		e.reach(s, func(s *set) { s.removals--; s.unlist(i) })
	}
	// etcd ends once it is removed.
	if s.slots[i].phase == isServing && !s.serves(i) && s.slots[i].cluster == s.cluster {
		e.reach(s, func(s *set) { s.slots[i].phase = isLooking })
	}
}

func (s *set) unlist(i int) {
	s.slots[i].listed, s.slots[i].isVoter, s.slots[i].isNoted = 0, false, false
}

func (e *explorer) daemon(s set, i int) {
	if !s.hasQuorum() {
		return
	}
	e.reach(s, func(s *set) {
		s.hasBackups = true
		for j, x := range s.slots {
			hasStarted := x.listed != 0 && (x.isVoter || x.disk == x.listed)
			s.slots[j].isStored, s.slots[j].isNoted = hasStarted, hasStarted
		}
	})
	if s.serves(i) && (s.slots[i].isNoted || e.promotesUnlisted) {
		e.reach(s, func(s *set) { s.slots[i].isVoter = true })
	}
}

func (e *explorer) member(s set, i int) {
	x := s.slots[i]
	hasLearner := slices.ContainsFunc(s.slots[:], func(x slot) bool { return x.listed != 0 && !x.isVoter })
	switch {
	case i == 0 && s.isFounding:
		e.found(s)
	case x.phase == isLooking:
		e.decide(s, i)
	case x.phase == isStarting:
		e.reach(s, func(s *set) {
			s.slots[i].phase = isServing
			s.slots[i].disk, s.slots[i].cluster = x.listed, s.cluster
		})
	case x.phase == isServing:
	case !s.hasQuorum():
		e.reach(s, func(s *set) { s.slots[i].phase = isLooking })
	case x.phase == isLeaving && x.disk != 0 && x.disk == x.listed:
		e.violation = fmt.Sprintf("pod %d gives up the data of a member: %+v", i, s)
	case x.phase == isLeaving:
		e.reach(s, func(s *set) { s.unlist(i); s.slots[i].disk, s.slots[i].phase = 0, isAdding })
	case !hasLearner:
		e.reach(s, func(s *set) { s.slots[i].listed, s.slots[i].phase = 1+x.token, isStarting })
	}
}

// decide has a pod look with and without a partition. Only the first pod's look is taken apart, since that of
// any other never leads to a new cluster, which is checked too.
func (e *explorer) decide(s set, i int) {
	var whole look
	for j := range s.slots {
		if j != i {
			whole.heard[j] = s.answerOf(j)
		}
	}
	for _, seesQuorum := range []bool{false, s.hasQuorum()} {
		switch e.ask(question{s.slots, s.cluster, i, whole, whole, true, seesQuorum}) { //nolint:exhaustive // the others wait
		case Start:
			e.reach(s, func(s *set) { s.slots[i].phase = isServing })
		case Rejoin:
			e.reach(s, func(s *set) { s.restart(i); s.slots[i].phase = isLeaving })
		case Found, Restore:
			if i != 0 {
				e.violation = fmt.Sprintf("pod %d founds a cluster: %+v", i, s)
			}
		}
	}
	if i == 0 && s.slots[0].disk == 0 {
		e.lookOn(s)
	}
}

func (e *explorer) lookOn(s set) {
	switch j := int(s.now.step); {
	case j == 0:
		e.reach(s, func(s *set) {
			s.now = look{step: 1, any: s.hasBackups}
			for j, x := range s.slots {
				s.now.stored[j] = x.isStored
			}
		})
	case j < size && !s.now.stored[j]:
		e.reach(s, func(s *set) { s.now.step++ })
	case j < size:
		e.reach(s, func(s *set) { s.now.step++; s.now.heard[j] = s.answerOf(j) })
		e.reach(s, func(s *set) { s.now.step++; s.now.heard[j] = heard{state: Silent} })
	default:
		q := question{now: s.now, earlier: s.earlier, hasEarlier: s.hasEarlier}
		if e.asksOnce {
			q.earlier, q.hasEarlier = s.now, true
		}
		action := e.ask(q)
		e.reach(s, func(s *set) {
			s.isFounding = action == Found || action == Restore
			s.earlier, s.now, s.hasEarlier = look{heard: s.now.heard}, look{}, true
		})
	}
}

// found is wrong if any voter still has its data: it may have a quorum, or be the last with some write.
func (e *explorer) found(s set) {
	if slices.ContainsFunc(s.slots[:], func(x slot) bool { return x.isVoter && x.disk == x.listed }) {
		e.violation = fmt.Sprintf("a second cluster is founded: %+v", s)
	}
	e.reach(s, func(s *set) {
		s.cluster++
		for j := range s.slots {
			s.unlist(j)
			if s.slots[j].phase == isStarting { // its settings name members that are gone
				s.slots[j].phase = isLooking
			}
		}
		s.restart(0)
		first := &s.slots[0]
		first.disk, first.listed, first.cluster = 1+first.token, 1+first.token, s.cluster
		first.isVoter, first.phase = true, isServing
	})
}

func explore(p protocol, start set) *explorer {
	e := &explorer{protocol: p, seen: map[set]bool{}, answers: map[question]Action{}}
	e.run(start)
	return e
}

// TestInterleavings starts three empty pods at once, and then tries every order of their steps, of
// stewardd's, and of some lost volumes, kills and removals by a person. Any answer can be lost.
func TestInterleavings(t *testing.T) {
	for _, start := range []set{{losses: 3}, {losses: 2, kills: 1}, {losses: 2, removals: 1}} {
		e := explore(protocol{}, start)
		t.Logf("%d losses, %d kills, %d removals: %d states", start.losses, start.kills, start.removals, len(e.seen))
		if e.violation != "" || e.healed == 0 {
			t.Errorf("%d states are healed; %s", e.healed, e.violation)
		}
	}
}

func TestInterleavingsNeedEachSafeguard(t *testing.T) {
	for _, p := range []protocol{{asksOnce: true}, {promotesUnlisted: true}} {
		if explore(p, set{losses: 2, removals: 1}).violation == "" {
			t.Errorf("%+v founds no second cluster", p)
		}
	}
}
