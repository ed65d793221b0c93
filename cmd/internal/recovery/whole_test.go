package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
)

func empty(m *Master) {
	m.Sides[0].Revision, m.Disk.Revision = firstRevision, firstRevision
}

func emptyWithoutStore(m *Master) {
	empty(m)
	m.Store = NoStore()
}

// abandoned is a restore to an earlier revision that was confirmed three writes ago.
func abandoned(m *Master) {
	m.Plan = &Plan{
		ID: "restore-1", Kind: RestorePlan, By: "m1", Mine: true, Leads: true, Dormant: true, Begun: []string{"m1"},
		Revision: bump + 50, Confirmed: bump + 97, Points: []string{"--to-time -5m"},
	}
}

func changed(first, then func(*Master)) func(*Master) {
	return func(m *Master) {
		first(m)
		then(m)
	}
}

func expectsFourth(m *Master) { m.Former = []Member{{Name: "m4"}} }

var expectations = []situation{
	{name: "it never had a key", states: []state{running}, differs: emptyWithoutStore, want: Nothing, says: "never had a key"},
	{name: "the store has more", states: []state{running}, differs: empty, want: AskHistory, says: "never had a key"},
	{
		name: "the store may have more", states: []state{running}, want: Refuse, says: "cannot be read",
		differs: changed(empty, func(m *Master) { m.Store = Store{Configured: true, Problem: "no route"} }),
	},
	{
		name: "it started empty", states: []state{running}, want: AskHistory, says: "started empty at 2027-01-01",
		differs: func(m *Master) {
			m.Store.Break, m.Store.AsOf = true, time.Date(2027, 1, 1, 3, 0, 0, 0, time.UTC)
			m.Disk.Founded = m.Store.AsOf.Add(20 * time.Second)
		},
	},
	{name: "a former voter is out", states: healthy, differs: expectsFourth, want: Elsewhere, says: "lacks m4"},
	{name: "it is gone", states: healthy, differs: expectsFourth, wishes: Wishes{Gone: []string{"m4"}}, want: Nothing},
	{
		name: "a removed peer lingers in the settings", states: healthy, want: Nothing,
		differs: func(m *Master) { m.Configured = append(slices.Clone(m.Configured), Member{Name: "m4"}) },
	},

	{name: "a plan that was given up", states: healthy, differs: abandoned, want: AskPlan, says: "taken 3 writes"},
	{name: "it names the rollback", states: healthy, differs: abandoned, want: AskPlan, says: "steward restore rollback"},
	{name: "another point", states: healthy, differs: abandoned, wishes: Wishes{Point: "--to-time -9m"}, want: Refuse},
	{name: "the same point", states: healthy, differs: abandoned, wishes: Wishes{Point: "--to-time -5m"}, want: Continue},
	{name: "its revision", states: healthy, differs: abandoned, wishes: Wishes{Point: "x", Revision: bump + 50}, want: Continue},
	{name: "the answer", states: healthy, differs: abandoned, wishes: Wishes{Reconfirmed: true}, want: Continue},
	{name: "no write since", states: healthy, differs: changed(abandoned, func(m *Master) { m.Plan.Confirmed += 3 }), want: Continue},
	{name: "a plan at work", states: healthy, differs: changed(abandoned, func(m *Master) { m.Plan.Dormant = false }), want: Continue},
	{
		name: "on another master", states: healthy, want: AskPlan, says: "50 writes since its restore point",
		differs: changed(abandoned, func(m *Master) { m.Plan.Leads, m.Plan.Confirmed = false, 0 }),
	},

	{
		name: "v2 keys", states: twoDead, wishes: Wishes{Gone: []string{"m2", "m3"}}, want: Survive, says: "v2 API",
		differs: func(m *Master) { m.Disk.V2Keys = true },
	},
	{
		name: "no backup is promised", states: healthy, want: FreeSpace, says: "NO BACKUP",
		differs: func(m *Master) { m.Store, m.Sides[0].Alarms = NoStore(), []string{"NOSPACE"} },
	},
}

func TestProposedMap(t *testing.T) {
	t.Parallel()
	w := newWorld(allBlank...)
	masters := w.look("m1", "m2", "m3")
	for i, name := range []string{"n1", "m1", "n3"} {
		m := &masters[i]
		m.Host, m.KitName, m.Self, m.Address = "root@"+name, name, Member{}, fmt.Sprint("10.1.0.", i+1)
		m.Store.KitHosts = []string{"m1", "m2"} // the member m3 is not named after its machine
	}
	c := Choose(masters, Wishes{})
	entries, _ := MapFlags(c.Moves)
	want := []string{"m1=m1@10.1.0.2", "m2=n1@10.1.0.1", "m3=m3@10.1.0.3"}
	if c.Action != AskMap || !slices.Equal(entries, want) {
		t.Errorf("got %s with %q, want the map %q", c.Action, entries, want)
	}
	c = Choose(masters[:1], Wishes{})
	if c.Action != Refuse || strings.Count(c.Next.String(), "@") != 3 {
		t.Errorf("on one machine: got %s: %s; want a map with all members", c.Action, c.Next)
	}
	masters[0].Listening = []string{"m2"}
	if Choose(masters, Wishes{}).Action == AskMap {
		t.Error("a map is proposed while an old master listens")
	}
}

// A site has masters that were each restored with etcdutl's defaults, so all IDs are equal.
type site struct {
	// leader has, for each master, the one whose data it serves.
	leader []int
	// isReachable reports that a member is listed at its own address.
	isReachable []bool
	former      [][]Member
}

func siteMember(i int) Member {
	return Member{Name: fmt.Sprint("m", i+1), PeerURL: fmt.Sprintf("https://10.0.0.%d:2380", i+1)}
}

func (s *site) idOf(i int) uint64 {
	if s.leader[i] == i {
		return 0x8e9e
	}
	return uint64(i + 1)
}

func (s *site) answerOf(i int) probe.Answer {
	a := probe.Answer{
		Endpoint: fmt.Sprintf("https://10.0.0.%d:2379", i+1), ClusterID: 0xcdf8, MemberID: s.idOf(i), Leader: 0x8e9e,
		Quorum: true, Revision: int64(30 + s.leader[i]),
	}
	a.After = probe.Again{Revision: a.Revision, Leader: a.Leader}
	for k, leader := range s.leader {
		m := siteMember(k)
		if !s.isReachable[k] {
			m.PeerURL = "http://localhost:2380"
		}
		if leader == s.leader[i] {
			entry := probe.Member{ID: s.idOf(k), Name: m.Name, PeerURLs: []string{m.PeerURL}}
			a.Members = append(a.Members, entry)
		}
	}
	return a
}

// look has each master ask itself first. Behind a firewall, it asks only its own cluster.
func (s *site) look(hosts []int, hasFirewall bool) (all []Master) {
	for _, i := range hosts {
		own := s.answerOf(i)
		v := &probe.View{Answers: []probe.Answer{own}}
		m := Master{Host: siteMember(i).Name, Self: siteMember(i), Running: true, Former: s.former[i]}
		m.Store, m.PlanStatus = NoStore(), none
		for k := range s.leader {
			m.Configured = append(m.Configured, siteMember(k))
			if k != i && (!hasFirewall || s.leader[k] == s.leader[i]) {
				v.Answers = append(v.Answers, s.answerOf(k))
			}
		}
		m.Self.ID, m.Sides = ID(own.MemberID), SidesOf(v)
		m.Disk = Disk{State: InUse, Cluster: ID(own.ClusterID), Member: m.Self.ID, Revision: own.Revision}
		m.Disk.SurplusStatus = none
		all = append(all, m)
	}
	return all
}

// types is one run of a person who keeps the data of one master.
func (s *site) types(hosts []int, kept int, hasFirewall bool) (Choice, error) {
	var w Wishes
	for range 20 {
		c := Choose(s.look(hosts, hasFirewall), w)
		for _, i := range hosts {
			s.former[i] = c.Former
		}
		on := slices.Index([]string{"m1", "m2", "m3"}, cmp.Or(c.On...))
		switch {
		case c.Action == AskHistory && w.Use == "":
			w.Use = siteMember(kept).Name
		case c.Action == Readdress:
			s.isReachable[on] = true
		case c.Action == Rejoin && (!s.isReachable[kept] || on == kept || !c.StopFirst || c.Member.ID != ""):
			return c, fmt.Errorf("etcd would refuse %+v", c)
		case c.Action == Rejoin:
			s.leader[on], s.isReachable[on] = kept, true
		default:
			return c, nil
		}
	}
	return Choice{}, errors.New("the run does not end")
}

// TestWholeIsOneCluster checks that only one cluster of all masters is called whole, and that the advice
// leads there.
func TestWholeIsOneCluster(t *testing.T) {
	t.Parallel()
	seed := lab.Seed(t)
	for i := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, i))
		s := &site{leader: []int{0, 1, 2}, isReachable: make([]bool, 3), former: make([][]Member, 3)}
		kept, withSSH := random.IntN(3), random.IntN(2) == 0
		hasFirewall := withSSH && random.IntN(2) == 0
		var last Choice
		for round := 0; last.Action != Nothing && round < 60; round++ {
			hosts := random.Perm(3)
			if !withSSH {
				hosts = hosts[:1]
			}
			var err error
			last, err = s.types(hosts, kept, hasFirewall)
			if err != nil {
				t.Fatalf("site %d, on %v: %v", i, hosts, err)
			}
		}
		if last.Action != Nothing || !slices.Equal(s.leader, []int{kept, kept, kept}) {
			t.Fatalf("site %d: the masters serve the data of %v, want %d; the last choice: %+v", i, s.leader, kept, last)
		}
	}
}

// TestWholeNeedsEveryProof lets one master see one fault. No further master hides it, and without it the
// cluster is whole at once.
func TestWholeNeedsEveryProof(t *testing.T) {
	t.Parallel()
	next := func(m *Master) Member {
		members := m.Sides[0].Members
		return members[(slices.IndexFunc(members, m.Self.is)+1)%len(members)]
	}
	faults := []func(*Master){
		obstructed, broken,
		func(m *Master) { m.Sides[0].IsBreak = true },
		func(m *Master) { m.Obstacle = &host.Cause{Kind: host.OfData, Text: "the database is missing"} },
		func(m *Master) { m.Contacts = []Contact{{URL: next(m).PeerURL, Reply: NoReply}} },
		func(m *Master) {
			m.Findings = []health.Finding{{Kind: health.PeerUnreachable, MemberID: next(m).ID}}
		},
		func(m *Master) { m.Sides[0].Learners = []Member{{PeerURL: "https://m4:2380", ID: "4"}} },
	}
	seed := lab.Seed(t)
	for i := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, i))
		masters := newWorld(healthy...).look([]string{"m1", "m2", "m3"}[random.IntN(3):]...)
		if c := Choose(masters, Wishes{}); c.Action != Nothing || c.Patience > 0 {
			t.Fatalf("a sound cluster: %s: %s", c.Action, c.Found)
		}
		fault, on := random.IntN(len(faults)), random.IntN(len(masters))
		faults[fault](&masters[on])
		if c := Choose(masters, Wishes{}); c.Action == Nothing {
			t.Fatalf("fault %d on master %d of %d: %s", fault, on+1, len(masters), c.Found)
		}
	}
}

func TestCopiedDirectoryIsNotStarted(t *testing.T) {
	t.Parallel()
	w := newWorld(oneDown...)
	masters := w.look("m1")
	masters[0].Disk.Member = w.node("m2").member().ID
	masters[0].Self.ID = masters[0].Disk.Member
	c := Choose(masters, Wishes{})
	if c.Action != Rejoin || c.Member.ID != w.node("m1").member().ID {
		t.Errorf("got %+v, want m1 replaced", c)
	}
}

func TestWorks(t *testing.T) {
	t.Parallel()
	m := newWorld(healthy...).look("m1")[0]
	if !Works(m.Self, m.Sides) {
		t.Error("a healthy member does not work")
	}
	ahead(&m)
	if Works(m.Self, m.Sides) || !Works(Member{Name: "m2"}, m.Sides) {
		t.Error("want only the majority to work")
	}
}

// TestLooksAreNoEvidence lets each master miss some answers, as on a busy machine. Only one look that has
// compared two members can show that they differ.
func TestLooksAreNoEvidence(t *testing.T) {
	t.Parallel()
	seed := lab.Seed(t)
	for i := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, i))
		masters := newWorld(healthy...).look("m1", "m2", "m3")
		for k := range masters {
			side := &masters[k].Sides[0]
			isMissed := func(m Member) bool { return m.Name != masters[k].Host && random.IntN(2) == 0 }
			side.Members = slices.DeleteFunc(side.Members, isMissed)
			side.Quorum = random.IntN(3) > 0
			if side.Quorum {
				side.Revision += random.Int64N(3)
			}
		}
		c := Choose(masters, Wishes{})
		if c.Action.Weight() > 0 || c.Action.IsQuestion() {
			t.Fatalf("looks %d: got %s on a healthy cluster: %s", i, c.Action, c.Found)
		}
	}
}

// TestBegunAnewIsNotStarted has two stopped members that began anew with their first IDs, after the other two
// were replaced.
func TestBegunAnewIsNotStarted(t *testing.T) {
	t.Parallel()
	masters := newWorld(stopped, stopped, stopped).look("m1", "m2", "m3")
	founders := []Member{{Name: "m1", ID: "first m1"}, {Name: "m2", ID: "first m2"}, masters[2].Disk.Voters[2]}
	for i := 1; i < len(masters); i++ {
		d := &masters[i].Disk
		d.Member, d.Voters, d.Index = founders[i].ID, founders, 9
		d.Revision, d.Reach = bump+2, bump+2
	}
	if c := Choose(masters, Wishes{}); c.Action != AskHistory {
		t.Errorf("got %s, although they have a write", c.Action)
	}
	masters[1].Disk.Dispensable, masters[2].Disk.Dispensable = disk.Unused, disk.Unused
	c := Choose(masters, Wishes{})
	if c.Action != Survive || c.On[0] != "m1" {
		t.Errorf("got %s on %v, want a restore from m1", c.Action, c.On)
	}
}

// TestSeparateClusterIsAdopted has no break in the store yet. Each change of members needs a backup.
func TestSeparateClusterIsAdopted(t *testing.T) {
	t.Parallel()
	s := &site{leader: []int{0, 1, 2}, isReachable: make([]bool, 3), former: make([][]Member, 3)}
	masters := s.look([]int{0, 1, 2}, false)
	masters[0].Store = Store{State: fact.Read, Configured: true, Revision: 30, Cluster: ours}
	c := Choose(masters, Wishes{})
	if !slices.ContainsFunc(c.Histories, func(h History) bool { return h.Use == UseStore }) {
		t.Errorf("the store is not among %v", c.Histories)
	}
	c = Choose(masters, Wishes{Use: "m2"})
	if c.Action != Adopt || c.On[0] != "m2" {
		t.Errorf("got %s on %v, want m2 adopted", c.Action, c.On)
	}
}

func TestRepairOutlastsStrayNote(t *testing.T) {
	t.Parallel()
	masters := newWorld(healthy...).look("m1")
	masters[0].Findings = []health.Finding{{Severity: health.Critical, Kind: health.HistoryBreak}}
	c := Choose(masters, tried(Rejoin))
	if c.Action != Refuse || c.Patience <= timeline.LiveGrace {
		t.Errorf("got %s after %v, want it to wait longer than %v", c.Action, c.Patience, timeline.LiveGrace)
	}
}

// TestBreakAfterAdoption has the daemon of a separate cluster, which writes to the store until its master has
// rejoined.
func TestBreakAfterAdoption(t *testing.T) {
	t.Parallel()
	s := &site{leader: []int{0, 1, 2}, isReachable: make([]bool, 3), former: make([][]Member, 3)}
	masters := s.look([]int{0, 1, 2}, false)
	masters[0].Store = Store{State: fact.Read, Configured: true, Revision: 30, Cluster: ours, Break: true}
	w := Wishes{Use: "m1", Tried: []Attempt{{Adopt, "m1"}}}
	c := Choose(masters, w)
	if c.Action == Adopt {
		t.Fatal("it adopts twice in a row")
	}
	w.Tried = append(w.Tried, Attempt{c.Action, c.On[0]})
	c = Choose(masters, w)
	if c.Action != Adopt {
		t.Errorf("got %s, want the kept cluster adopted again", c.Action)
	}
}
