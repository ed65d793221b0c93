package recovery

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
)

// A situation is what the first master, or all that live, find.
type situation struct {
	name    string
	states  []state
	withSSH bool
	// differs changes the facts of the first master.
	differs func(*Master)
	wishes  Wishes

	want Action
	// says is a part of the choice's words.
	says string
}

var (
	healthy  = []state{running, running, running}
	oneDown  = []state{stopped, running, running}
	twoDead  = []state{running, dead, dead}
	allBlank = []state{blank, blank, blank}
)

// split puts the first master on a side of its own.
func split(m *Master, change func(own *Side)) {
	own := m.Sides[0]
	own.Members = own.Members[:1]
	m.Sides[0].Members = m.Sides[0].Members[1:]
	m.Sides[0].Leader = m.Sides[0].Members[0].ID
	own.Leader = m.Sides[0].Leader
	change(&own)
	m.Sides = append(m.Sides, own)
}

func outvoted(m *Master) { split(m, func(own *Side) { own.Outvoted = true }) }

func ahead(m *Master) { split(m, func(own *Side) { own.Revision++ }) }

func besideIt(m *Master) { split(m, func(own *Side) { own.Cluster, own.Leader = earlier, "itself" }) }

func withSurplus(m *Master) { m.Disk.Surplus = "245 writes" }

func broken(m *Master) { m.Store.Break = true }

func alarm(kind string) func(*Master) { return func(m *Master) { m.Sides[0].Alarms = []string{kind} } }

func leftOut(m *Master) { m.Disk.Cluster, m.Disk.Revision, m.Disk.Reach = earlier, 500, 500 }

// unproven is a disk of a cluster that the store has never had.
func unproven(m *Master) {
	m.Disk.Cluster, m.Disk.Revision, m.Disk.Reach, m.Disk.Dispensable = "00000000000000cc", 50, 50, ""
}

func storeless(m *Master) { m.Store = NoStore() }

var fromFile = Wishes{Point: "--from-file f", PointFlags: []string{"--from-file", "f"}, HasFile: true}

func tried(a Action) Wishes { return Wishes{Tried: []Attempt{{a, "m1"}}} }

var smallRepairs = []situation{
	{name: "nothing wrong", states: healthy, want: Nothing, says: "whole: m1, m2, m3"},
	{name: "an answer that nobody needs", states: healthy, wishes: Wishes{Use: UseStore}, want: Nothing},
	{name: "stopped", states: oneDown, want: Start, says: "etcd is not running"},
	{name: "all stopped", states: []state{stopped, stopped, stopped}, want: Start},
	{
		name: "only the kubelet is stopped", states: healthy, differs: func(m *Master) { m.KubeletDown = true },
		want: Start, says: "the kubelet is not running",
	},
	{
		name: "expired", states: twoDead, differs: func(m *Master) { m.Expired, m.ExpiredAnywhere = true, true },
		want: Renew,
	},
	{
		name: "expired on the others", states: twoDead, differs: func(m *Master) { m.ExpiredAnywhere = true },
		want: Elsewhere, says: "expired",
	},
	{name: "full", states: healthy, differs: alarm("NOSPACE"), want: FreeSpace},
	{name: "an alarm has outlasted its cause", states: healthy, differs: alarm("CORRUPT"), want: Disarm},
	{
		name: "a step has left work", states: healthy, differs: func(m *Master) { m.Unfinished.Changed = true },
		want: Finish,
	},
	{name: "one new address", states: oneDown, differs: func(m *Master) { m.Moved = true }, want: Readdress},
}

var rejoins = []situation{
	{name: "wiped", states: []state{wiped, running, running}, want: Rejoin, says: "m1 has no data"},
	{name: "damaged", states: []state{damaged, running, running}, want: Rejoin, says: "a page is torn"},
	{name: "diverged", states: healthy, differs: outvoted, want: Rejoin, says: "differs"},
	{name: "left out of a restore", states: oneDown, differs: leftOut, want: Rejoin, says: "another cluster"},
	{name: "an empty machine", states: []state{blank, running, running}, want: RestoreKit},
	{
		name: "an empty machine without a kit", states: []state{blank, running, running},
		differs: func(m *Master) { m.HasKit = false }, want: Refuse, says: "steward tls issue --member m1",
	},
	{
		name: "an empty machine that a restore has left out", states: []state{blank, running, running},
		differs: func(m *Master) { m.Self, m.Store.Members = Member{}, m.Store.Members[1:] },
		want:    RestoreKit,
	},
	{
		name: "a machine that never was a master", states: []state{blank, running, running},
		differs: func(m *Master) { m.Self, m.HasKit, m.KitName = Member{}, false, "m4" }, want: Refuse,
		says: "steward recover --map m1=m4@IP",
	},
	{
		name: "a master that was left out runs again", states: healthy, want: Elsewhere, says: "on m3:",
		differs: func(m *Master) {
			old := m.Sides[0]
			old.Cluster, old.Members, old.Quorum, old.Revision = earlier, old.Members[2:], false, 500
			m.Sides[0].Members = m.Sides[0].Members[:2]
			m.Sides[0].Voters = m.Sides[0].Voters[:2]
			m.Sides = append(m.Sides, old)
		},
	},
	{name: "another master is dead", states: []state{running, running, dead}, want: Elsewhere, says: "on m3:"},
	{
		name: "the person wants fewer", states: []state{running, running, dead},
		wishes: Wishes{Gone: []string{"m3"}}, want: Remove,
	},
	{
		name: "a second voter is silent", states: []state{wiped, running, running, running, dead},
		want: AskSilent, says: "m5",
	},
	{
		name: "a second voter is wiped", states: []state{wiped, running, running, running, wiped}, withSSH: true,
		want: Remove, says: "remove m5",
	},
}

var lostQuorums = []situation{
	{name: "silence is not death", states: twoDead, want: AskSilent, says: "m2, m3"},
	{
		name: "one is only declared gone", states: twoDead, wishes: Wishes{Gone: []string{"m3"}},
		want: AskSilent, says: "from m2.",
	},
	{
		name: "one still has its data", states: twoDead, wishes: Wishes{Intact: []string{"m2"}, Gone: []string{"m3"}},
		want: Elsewhere, says: "on m2:",
	},
	{
		name: "both are gone", states: twoDead, wishes: Wishes{Gone: []string{"m2", "m3"}},
		want: Survive, says: "etcd on m1 is stopped first",
	},
	{
		name: "this master is declared gone", states: []state{wiped, dead, dead}, want: Refuse, says: "m1 is gone",
		wishes: Wishes{Gone: []string{"m1", "m2"}, Wiped: []string{"m3"}},
	},
	{
		name: "a restored member answers, and there is no store", states: []state{stopped, running, dead},
		differs: func(m *Master) { leftOut(m); m.Store = NoStore() }, want: AskSilent,
	},
	{name: "both are seen to be empty", states: []state{stopped, blank, blank}, withSSH: true, want: Survive},
	{
		name: "a store without a lock restores one master", states: []state{stopped, blank, blank}, withSSH: true,
		wishes: Wishes{NoLock: true}, want: Survive, says: "Restore m1 (the store has no lock",
	},
	{
		name: "a store without a lock cannot rewind three", states: healthy, withSSH: true,
		wishes: Wishes{NoLock: true, Point: "--to-revision 5"}, want: Refuse, says: "cannot restore several",
	},
	{
		name: "a store without a lock rewinds a map of one", states: healthy, want: Rewind,
		wishes: Wishes{NoLock: true, Point: "--map m1=n1", Mapped: true, MapSize: 1},
	},
	{name: "an empty machine asks about the others", states: allBlank, want: AskSilent},
	{name: "all lost", states: allBlank, withSSH: true, want: Restore, says: "m1, m2, m3 from the store"},
	{
		name: "all lost, and no backup", states: []state{wiped}, differs: func(m *Master) { m.Store = NoStore() },
		want: Refuse, says: "--from-file",
	},
	{name: "a salvage is shown first", states: []state{damaged}, want: Survive},
	{name: "a salvage is not accepted", states: []state{damaged}, wishes: tried(Survive), want: AskHistory},
	{
		name: "a rolled-back disk is not started", states: []state{stopped},
		differs: func(m *Master) { m.Store.Revision++ }, want: Survive,
	},
	{name: "a disk of the replaced cluster is not started", states: []state{stopped, dead, dead}, differs: leftOut, want: AskSilent},
	{
		name: "without the store, that is unknown", states: []state{stopped, dead, dead},
		differs: func(m *Master) { m.Store = Store{Configured: true, Problem: "unreachable"} }, want: Refuse,
	},
	{
		name: "cut off", states: twoDead, want: Refuse, says: "cut off",
		differs: func(m *Master) { m.Store.Recording, m.Store.Revision = true, m.Store.Revision+1 },
	},
	{
		name: "new addresses", states: []state{stopped, dead, dead}, differs: func(m *Master) { m.Moved = true },
		want: Survive, says: "new addresses",
	},
}

var decisions = []situation{
	{name: "the minority has more", states: healthy, differs: ahead, want: AskHistory},
	{name: "two clusters take writes", states: healthy, differs: besideIt, want: AskHistory},
	{name: "the others are right", states: healthy, differs: besideIt, wishes: Wishes{Use: "m2"}, want: Rejoin},
	{name: "only this disk has the data", states: oneDown, differs: withSurplus, want: AskHistory, says: "/var/lib/etcd on m1"},
	{name: "that disk is chosen", states: oneDown, differs: withSurplus, wishes: Wishes{Use: "m1"}, want: Survive},
	{name: "a word that is no history", states: oneDown, differs: withSurplus, wishes: Wishes{Use: "m9"}, want: AskHistory},
	{name: "a break", states: healthy, differs: broken, want: AskHistory, says: "the store"},
	{name: "the store is right", states: healthy, differs: broken, wishes: Wishes{Use: UseStore}, want: Restore},
	{name: "the cluster is right", states: healthy, differs: broken, wishes: Wishes{Use: "m3"}, want: Adopt},
	{name: "a cluster behind its store", states: healthy, differs: func(m *Master) { m.Sides[0].IsBreak = true }, want: AskHistory},
	{name: "a disk without a proof", states: oneDown, differs: unproven, want: AskHistory},
	{name: "it is given up", states: oneDown, differs: unproven, wishes: Wishes{Wiped: []string{"m1"}}, want: Rejoin},
	{name: "a point without a store", states: healthy, differs: storeless, wishes: Wishes{Point: "x"}, want: Refuse, says: "--ssh"},
	{name: "a file", states: healthy, differs: storeless, wishes: fromFile, want: Rewind, says: "Remove m2, m3"},
	{
		name: "a file, and the others may run", states: oneDown, differs: storeless, wishes: fromFile, want: Refuse,
		says: "stop etcd on m2, m3, then: steward recover --from-file f --wiped m2,m3",
	},
	{
		name: "a file, and they are stopped", states: []state{stopped, stopped, stopped}, wishes: fromFile, want: Rewind,
		differs: changed(storeless, replies(Closed)),
	},
	{
		name: "a file that another master has restored", states: oneDown, wishes: fromFile, want: Rejoin, says: "NOT COMPARED",
		differs: func(m *Master) { storeless(m); leftOut(m); m.Sides[0].Voters = m.Sides[0].Voters[1:] },
	},
	{name: "going back", states: healthy, wishes: Wishes{Point: "--to-revision 5"}, want: Rewind},
	{
		name: "going back is typed again", states: healthy, wishes: Wishes{Point: "--to-revision 5"}, want: Finish,
		differs: func(m *Master) {
			m.Unfinished.Changed, m.Restored = true, &Restoration{Cluster: ours, Typed: "--to-revision 5"}
		},
	},
	{
		name: "an open restore", states: oneDown, want: Continue, says: "stays only in the renamed directory",
		differs: func(m *Master) { m.Plan = &Plan{Kind: RestorePlan, Mine: true, Revision: bump} },
	},
	{
		name: "another plan may have stopped it", states: oneDown, want: Refuse, says: "steward plan status p",
		differs: func(m *Master) { m.Plan = &Plan{ID: "p", Kind: OtherPlan} },
	},
	{
		name: "a resumed change needs the login again", states: oneDown, want: AskLogin,
		differs: func(m *Master) {
			m.Plan, m.Login = &Plan{Kind: MemberPlan, Mine: true}, &Login{Missing: true}
		},
	},
	{
		name: "and so does a new daemon", states: healthy, want: AskLogin,
		differs: func(m *Master) {
			m.Unfinished, m.Login = Unfinished{Changed: true, DaemonDown: true}, &Login{Missing: true}
		},
	},
	{name: "a foreign layout", states: oneDown, differs: func(m *Master) { m.Foreign = "k3s" }, want: Refuse, says: "k3s"},
	{
		name: "a foreign layout that is down", states: []state{wiped}, want: Refuse, says: "k3s",
		differs: func(m *Master) { m.Foreign, m.Self = "k3s", Member{} },
	},
	{name: "a foreign layout that works", states: healthy, differs: func(m *Master) { m.Foreign = "k3s" }, want: Nothing},
	{
		name: "a finding without a repair", states: healthy, want: Refuse, says: "steward backup verify",
		differs: func(m *Master) {
			m.Findings = []health.Finding{{Severity: health.Critical, Next: hint.Plain("steward backup verify")}}
		},
	},
}

func TestChoose(t *testing.T) {
	t.Parallel()
	tables := [][]situation{
		smallRepairs, rejoins, lostQuorums, decisions, causes, silences, expectations, diagnoses,
	}
	for _, table := range tables {
		for _, s := range table {
			c := Choose(s.facts(), s.wishes)
			words := strings.Join([]string{c.Found, c.Does, c.Loses, c.Next.String()}, " ")
			words += c.Restored.String() + fmt.Sprint(c.ByHand)
			for _, cause := range c.Causes {
				words += " " + cause.Text
			}
			for _, h := range c.Histories {
				words += " " + h.Text
			}
			if c.Action != s.want || !strings.Contains(words, s.says) {
				t.Errorf("%s: got %s: %s\nwant %s with %q", s.name, c.Action, words, s.want, s.says)
			}
		}
	}
}

func (s situation) facts() []Master {
	w := newWorld(s.states...)
	hosts := []string{"m1"}
	for _, n := range w.nodes[1:] {
		if s.withSSH && n.state != dead {
			hosts = append(hosts, n.name)
		}
	}
	facts := w.look(hosts...)
	if s.differs != nil {
		s.differs(&facts[0])
	}
	return facts
}

// A replacement refuses an etcd that is not the member which it removes, also between two of its crashes.
func TestRejoinClearsTheWay(t *testing.T) {
	t.Parallel()
	for name, differs := range map[string]func(*Master){
		"removed":       func(m *Master) { m.Sides[0].Voters = m.Sides[0].Voters[1:] },
		"begun anew":    func(m *Master) { m.Disk.Member, m.Disk.Revision = "another", firstRevision },
		"of a stranger": leftOut,
	} {
		facts := situation{states: oneDown, differs: differs}.facts()
		facts[0].Running = true
		c := Choose(facts, Wishes{})
		if c.Action != Rejoin || !c.StopFirst || !c.SetAside {
			t.Errorf("%s: got %+v, want a rejoin that stops etcd and renames its data", name, c.Order)
		}
	}
}
