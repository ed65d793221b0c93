package recovery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
)

var (
	takenPort = &host.Cause{Kind: host.OfSurroundings, Text: "the port is taken"}
	lostLog   = &host.Cause{Kind: host.OfData, Text: "it has lost entries"}

	oneLost = []state{wiped, running, running}
)

func ended(c *host.Cause) func(*Master) { return func(m *Master) { m.Ended = c } }

func obstructed(m *Master) { m.Obstacle = takenPort }

func unchecked(m *Master) { m.Disk = Disk{State: NotChecked, Unchecked: "input/output error"} }

func lacksKey(m *Master) {
	m.Obstacle = &host.Cause{Kind: host.OfCertificates, Text: "the key is missing"}
}

var causes = []situation{
	{name: "a failed start is no evidence", states: oneDown, wishes: tried(Start), want: Refuse, says: "--wiped m1"},
	{name: "nor on a single member", states: []state{stopped}, wishes: tried(Start), want: Refuse, says: "--use m1"},
	{name: "an old error is tried again", states: oneDown, differs: ended(takenPort), want: Start, says: "port is taken"},
	{name: "etcd's word on the data is", states: oneDown, differs: ended(lostLog), wishes: tried(Start), want: Rejoin},
	{
		name: "a cause that is still there", states: oneDown, want: Refuse, says: "port is taken",
		differs: func(m *Master) { m.Ended, m.Obstacle = takenPort, takenPort },
	},
	{name: "an obstacle alone forbids no start", states: oneDown, differs: obstructed, want: Start},
	{name: "but a rejoin", states: oneLost, differs: obstructed, want: Refuse, says: "even with new data"},
	{name: "and a restore", states: []state{wiped}, differs: obstructed, want: Refuse, says: "port is taken"},
	{name: "unless overruled", states: oneLost, differs: obstructed, wishes: Wishes{Wiped: []string{"m1"}}, want: Rejoin},
	{name: "or a point is named", states: []state{wiped}, differs: obstructed, wishes: Wishes{Point: "x"}, want: Rewind},
	{name: "a cluster that works", states: healthy, differs: obstructed, want: Refuse, says: "would not start again"},
	{
		name: "a rejoin would get the same v2 keys", states: oneDown, wishes: tried(Start), want: Refuse,
		differs: ended(&host.Cause{Kind: host.OfSurroundings, ID: v2Content}), says: "type this command again[]",
	},
	{name: "a rejoin issues certificates", states: oneLost, differs: lacksKey, want: Rejoin},
	{name: "a restore does not", states: []state{wiped}, differs: lacksKey, want: Refuse, says: "key is missing"},
	{
		name: "an answer to a question overrules nothing", states: []state{wiped}, differs: obstructed,
		wishes: Wishes{Use: UseStore}, want: Refuse,
	},
	{
		name: "it runs beside its volume", states: []state{running}, want: Refuse, says: "nothing is mounted",
		differs: func(m *Master) { m.Obstacle = &host.Cause{Kind: host.OfMount, Text: "nothing is mounted"} },
	},
	{
		name: "it runs without its settings", states: healthy, want: Refuse, says: "runs on m1, but",
		differs: func(m *Master) { m.Obstacle = &host.Cause{Kind: host.OfSettings} },
	},
	{name: "not checked", states: oneDown, differs: unchecked, want: Refuse, says: "input/output error"},
	{name: "not checked, alone", states: []state{stopped}, differs: unchecked, want: Refuse, says: "--wiped m1"},
	{name: "given up", states: oneDown, differs: unchecked, wishes: Wishes{Wiped: []string{"m1"}}, want: Rejoin},
	{name: "given up, alone", states: []state{stopped}, differs: unchecked, wishes: Wishes{Wiped: []string{"m1"}}, want: Restore},
	{name: "chosen", states: []state{stopped}, differs: unchecked, wishes: Wishes{Use: "m1", Insists: true}, want: Survive},
	{
		name: "a wrong owner", states: oneDown, differs: func(m *Master) { m.Disk.RightOwner = "etcd:etcd" },
		want: GiveData, says: "Make etcd:etcd its owner",
	},
	{
		name: "only the settings are lost", states: []state{blank}, want: RestoreKit, says: "not its settings",
		differs: func(m *Master) { unchecked(m); obstructed(m) },
	},
	{
		name: "and no kit has them", states: []state{blank}, want: Refuse, says: "port is taken",
		differs: func(m *Master) { unchecked(m); obstructed(m); m.HasKit = false },
	},
}

// replies has the second and the third master give the same reply.
func replies(r Reply) func(*Master) {
	return func(m *Master) {
		for _, name := range []string{"m2", "m3"} {
			m.Contacts = append(m.Contacts, Contact{URL: "https://" + name + ":2380", Reply: r, Reason: string(r)})
		}
	}
}

func leaderless(m *Master) { m.Sides[0].Quorum, m.Sides[0].Leader = false, "" }

func wantsLogin(missing bool) func(*Master) {
	return func(m *Master) {
		replies(Refused)(m)
		m.Login = &Login{Missing: missing, Reason: "wrong password"}
	}
}

var (
	alone    = []state{wiped, dead, dead}
	oneDead  = []state{running, running, dead}
	isIntact = Wishes{Intact: []string{"m2"}}
)

var silences = []situation{
	{name: "the question has the reasons", states: twoDead, differs: replies(Closed), want: AskSilent, says: "m2:2380 fails"},
	{name: "a refused certificate is life", states: twoDead, differs: replies(Refused), want: Refuse, says: "m2:2380 fails"},
	{name: "a greeting too", states: alone, differs: replies(Greeted), want: Refuse, says: "runs on enough masters"},
	{name: "a firewall", states: twoDead, differs: replies(NoReply), wishes: isIntact, want: Refuse, says: "m2:2380 fails"},
	{name: "a stopped etcd", states: twoDead, differs: replies(Closed), wishes: isIntact, want: Elsewhere, says: "on m2:"},
	{name: "overruled", states: twoDead, differs: replies(Refused), wishes: Wishes{Gone: []string{"m2", "m3"}}, want: Survive},
	{name: "the question names the firewall", states: twoDead, want: AskSilent, says: "firewall"},
	{name: "no rejoin through a firewall", states: oneLost, differs: replies(NoReply), want: Refuse, says: "m3:2380 fails"},
	{name: "but without a certificate", states: oneLost, differs: replies(Refused), want: Rejoin},
	{name: "no leader", states: healthy, differs: leaderless, want: Refuse, says: "--use m1"},
	{name: "a disk is chosen", states: healthy, differs: leaderless, wishes: Wishes{Use: "m1", Insists: true}, want: Survive},
	{name: "a password is missing", states: alone, differs: wantsLogin(true), want: AskLogin, says: "--password-file"},
	{name: "it is wrong", states: alone, differs: wantsLogin(false), want: Refuse, says: "wrong password"},
	{
		name: "a comparison needs it", states: []state{damaged, running, running}, want: AskLogin,
		differs: func(m *Master) { m.Login, m.Disk.SurplusStatus = &Login{Missing: true}, fact.Status{} },
	},
	{name: "a start needs none", states: []state{stopped, dead, dead}, differs: wantsLogin(true), want: Start},
}

// Without settings, etcd advertises localhost, where no other member can reach it.
func TestRejoinKeepsListedAddress(t *testing.T) {
	t.Parallel()
	facts := situation{states: oneLost}.facts()
	listed := facts[0].Self.PeerURL
	facts[0].Self.PeerURL = "http://localhost:2380"
	c := Choose(facts, Wishes{})
	if c.Action != Rejoin || c.Member.PeerURL != listed || !c.SetAside {
		t.Errorf("got %s at %s, want a rejoin at %s", c.Action, c.Member.PeerURL, listed)
	}
}

func TestLivingVoterIsNotOffered(t *testing.T) {
	t.Parallel()
	c := Choose(situation{states: oneDead, differs: replies(Refused)}.facts(), Wishes{})
	if c.Action != Elsewhere || strings.Contains(c.Next.String(), "--gone") {
		t.Errorf("got %s: %s", c.Action, c.Next)
	}
}

// TestOnlyOnEvidence adds masters to random incidents whose data is sound or unread, and whose etcd does not
// start. Without a flag, no step may set that data aside or remove its member while the data is of use.
func TestOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	seed := lab.Seed(t)
	hinder := []func(*Master){func(*Master) {}, ended(takenPort), obstructed, unchecked}
	for i := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, i))
		w, _ := randomWorld(random)
		var names []string
		stuck := map[string]func(*Master){}
		for _, n := range w.nodes {
			if n.state != dead {
				names = append(names, n.name)
			}
			if n.state == stopped && n.cluster == ours && n.revision >= w.stored {
				stuck[n.name] = hinder[random.IntN(len(hinder))]
			}
		}
		err := w.checkEvidence(names, stuck)
		if err != nil {
			t.Fatalf("world %d, %s: %v", i, w, err)
		}
	}
}

func (w *world) checkEvidence(names []string, stuck map[string]func(*Master)) error {
	var wishes Wishes
	for range 20 {
		facts := w.look(names...)
		for i := range facts {
			if stuck[facts[i].Host] != nil {
				stuck[facts[i].Host](&facts[i])
			}
		}
		c := Choose(facts, wishes)
		isStuck := func(name string) bool { return stuck[name] != nil }
		isRestoreNeedless := w.canRegainQuorum() && len(stuck) > 0 && c.Action.Weight() == Restore.Weight()
		switch {
		case isRestoreNeedless, (c.Action == Rejoin || c.Action == Remove) && isStuck(c.Member.Name):
			return fmt.Errorf("%s on %v: %s", c.Action, c.On, c.Found)
		case c.Action == AskSilent:
			wishes.Wiped = append(wishes.Wiped, c.Silent...)
			continue
		case c.Action.Weight() == 0, c.Action.Weight() == Restore.Weight():
			return nil
		}
		for _, host := range c.On {
			wishes.Tried = append(wishes.Tried, Attempt{c.Action, host})
		}
		if c.Action == Start {
			c.On = slices.DeleteFunc(c.On, isStuck)
		}
		if len(c.On) == 0 {
			continue
		}
		err := w.take(c)
		if err != nil {
			return err
		}
	}
	return errNoEnd
}

var errNoEnd = errors.New("the run does not end")
