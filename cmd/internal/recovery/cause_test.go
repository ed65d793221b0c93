package recovery

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

func fault(id string) host.Cause {
	return host.Cause{Kind: host.OfSurroundings, ID: id, Text: "it has " + id, Remedy: []hint.Text{hint.Plain("mend " + id)}}
}

func faulty(ids ...string) func(*Master) {
	return func(m *Master) {
		for _, id := range ids {
			m.Faults = append(m.Faults, fault(id))
		}
	}
}

var otherScheme = host.Cause{Kind: host.OfSettings, ID: host.Plaintext, Text: "the list has http"}

// TestCauseLeads: whatever else etcd complains about, in whatever order, a cause comes first with its remedy.
// health leads with the same one, promises no repair, and recover neither waits nor offers a restore.
func TestCauseLeads(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	noise := append([]string{"bad-certificate", "future-revision"}, symptoms...)
	for range 500 {
		want := []string{host.SlowDisk, host.OpenFiles, host.Restarts, "peer-tls"}[random.IntN(4)]
		ids := append(slices.Clone(noise[random.IntN(len(noise)):]), want)
		random.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		facts := situation{states: healthy, differs: changed(leaderless, faulty(ids...))}.facts()
		facts[0].Findings = []health.Finding{{Severity: health.Critical, Kind: health.QuorumLost}}
		c, outlook := Choose(facts, Wishes{}), Foresee(facts[0])
		hasRemedy := func(c host.Cause) bool { return len(c.Remedy) > 0 }
		switch {
		case c.Causes[0].ID != want, !hasRemedy(c.Causes[0]), slices.ContainsFunc(c.Causes[1:], hasRemedy):
			t.Fatalf("%v: recover has %+v", ids, c.Causes)
		case c.Patience > 0, strings.Contains(c.Next.String(), "--use"):
			t.Fatalf("%v: recover waits for %v, and advises: %s", ids, c.Patience, c.Next)
		case outlook.Helps, outlook.Cause == nil, outlook.Cause.ID != want:
			t.Fatalf("%v: health has %+v", ids, outlook)
		}
	}
}

func restoredAs(r Restoration) func(*Master) {
	return func(m *Master) {
		r.Done = firstBackup
		m.Restored = &r
	}
}

var (
	ofBackupX  = restoredAs(Restoration{Cluster: ours, Revision: 5, Snapshot: "X"})
	byLastHour = restoredAs(Restoration{Cluster: ours, Revision: 5, Typed: "--to-time -1h", Resolved: "--to-time T"})
	backupX    = Wishes{Point: "--id x", Snapshot: "X"}
)

func lastHour(typedAfter time.Duration) Wishes {
	return Wishes{Point: "--to-time -1h", Time: firstBackup.Add(typedAfter - time.Hour)}
}

var diagnoses = []situation{
	{name: "a slow disk is named", states: healthy, differs: faulty(host.SlowDisk), want: Nothing, says: "it has slow-disk"},
	{
		name: "the scheme comes before the question", states: twoDead, want: Refuse, says: "the list has http",
		differs: func(m *Master) { m.Faults = []host.Cause{otherScheme} },
	},
	{
		name: "a cluster can work with another scheme", states: healthy, want: Nothing,
		differs: func(m *Master) { m.Faults = []host.Cause{otherScheme} },
	},
	{
		name: "nobody has said that there is no leader", states: alone, differs: replies(Greeted), want: Refuse,
		says: "serves no request",
	},
	{
		name: "a faulty manifest has its own remedy", states: []state{stopped}, want: Refuse, says: "corrected first",
		differs: func(m *Master) {
			m.Foreign, m.Ended = "two files", takenPort
			m.Faults = []host.Cause{{Kind: host.OfSettings, Text: "two files", BarsChanges: true}}
		},
	},

	{name: "no client gets in", states: healthy, differs: faulty(host.Saturated), want: Refuse, says: "cannot connect"},
	{
		name: "force-new-cluster has left two out", states: []state{running}, want: Nothing, says: "also name m2",
		differs: func(m *Master) { m.Configured = append(m.Configured, Member{Name: "m2"}) },
	},

	{name: "a backup is restored once", states: healthy, differs: ofBackupX, wishes: backupX, want: Nothing, says: "already"},
	{name: "also by its revision", states: healthy, differs: ofBackupX, wishes: Wishes{Point: "r", Revision: 5}, want: Nothing},
	{name: "another backup", states: healthy, differs: ofBackupX, wishes: Wishes{Point: "y", Snapshot: "Y"}, want: Rewind},
	{name: "its cluster is gone", states: []state{wiped}, differs: ofBackupX, wishes: backupX, want: Rewind},
	{
		name: "another cluster runs", states: healthy, wishes: backupX, want: Rewind,
		differs: restoredAs(Restoration{Cluster: earlier, Snapshot: "X"}),
	},
	{name: "a relative time, repeated", states: healthy, differs: byLastHour, wishes: lastHour(time.Minute), want: Nothing},
	{name: "and for a later mistake", states: healthy, differs: byLastHour, wishes: lastHour(3 * time.Hour), want: Rewind},
	{
		name: "an open restore takes no point's place", states: healthy, wishes: backupX, want: Refuse, says: "rollback",
		differs: changed(abandoned, func(m *Master) { m.Plan.Dormant = false }),
	},
	{
		name: "only its planner can compare a time", states: healthy, differs: invited, wishes: lastHour(0),
		want: Refuse, says: "Only m2 can tell",
	},
	{
		name: "a script types that time on each master", states: healthy, wishes: lastHour(0), want: Continue,
		differs: changed(invited, func(m *Master) { m.Plan.IsRecent = true }), says: "NOT COMPARED",
	},
	{name: "or a file", states: healthy, differs: invited, wishes: Wishes{Point: "--from-file F"}, want: Refuse},
	{name: "its revision joins", states: healthy, differs: invited, wishes: Wishes{Point: "r", Revision: 5}, want: Continue},
	{name: "so does a map", states: healthy, differs: invited, wishes: Wishes{Point: "--map a=b"}, want: Continue},
	{
		name: "a late master keeps its point too", states: healthy, wishes: Wishes{Point: "r", Revision: 4},
		differs: changed(invited, func(m *Master) { m.Plan.Late = true }), want: Refuse, says: "--to-revision 5",
	},
}

func invited(m *Master) { m.Plan = &Plan{Kind: RestorePlan, By: "m2", Mine: true, Revision: 5} }

// TestRelativeTimeOfOpenPlan types the words again with which a restore was planned.
func TestRelativeTimeOfOpenPlan(t *testing.T) {
	t.Parallel()
	const days = 72 * time.Hour
	for name, x := range map[string]struct {
		after   time.Duration
		differs func(*Plan)
		want    Action
	}{
		"soon":                   {20 * time.Minute, func(*Plan) {}, Continue},
		"after days of writes":   {days, func(*Plan) {}, AskPlan},
		"after days without any": {days, func(p *Plan) { p.Confirmed += 3 }, Continue},
		"etcd has been stopped":  {days, func(p *Plan) { p.Dormant = false }, Continue},
	} {
		facts := situation{states: healthy, differs: abandoned}.facts()
		facts[0].Plan.Made = firstBackup
		x.differs(facts[0].Plan)
		c := Choose(facts, Wishes{Point: "--to-time -5m", Time: firstBackup.Add(x.after - 5*time.Minute)})
		if c.Action != x.want {
			t.Errorf("%s: got %s, want %s", name, c.Action, x.want)
		}
	}
}

// TestNoRestoreForOtherCause: new data would meet the same cause, and still the flag works.
func TestNoRestoreForOtherCause(t *testing.T) {
	t.Parallel()
	facts := situation{states: []state{stopped}, differs: ended(takenPort)}.facts()
	if c := Choose(facts, tried(Start)); c.Action != Refuse || len(c.Next.Commands()) > 0 {
		t.Errorf("got %s: %s", c.Action, c.Next)
	}
	overruling := tried(Start)
	overruling.Use, overruling.Insists = "m1", true
	if c := Choose(facts, overruling); c.Action != Survive {
		t.Errorf("with --use, got %s", c.Action)
	}
}

// TestPromise: health says that one command repairs only if that would take a step here.
func TestPromise(t *testing.T) {
	t.Parallel()
	for _, s := range []struct {
		situation
		want Outlook
	}{
		{situation{name: "stopped", states: oneDown}, Outlook{Helps: true, Repairs: true}},
		{situation{name: "wiped", states: oneLost}, Outlook{Helps: true, Repairs: true}},
		{situation{name: "a question", states: twoDead}, Outlook{Helps: true}},
		{situation{name: "another master", states: oneDead}, Outlook{Helps: true}},
		{situation{name: "a stranger calls", states: oneDead, differs: faulty("cluster-id")}, Outlook{Helps: true}},
		{situation{name: "a start has failed", states: oneDown, differs: ended(takenPort)}, Outlook{}},
	} {
		m := s.facts()[0]
		m.Findings = []health.Finding{{Severity: health.Warning}}
		if got := Foresee(m); got.Helps != s.want.Helps || got.Repairs != s.want.Repairs {
			t.Errorf("%s: got %+v, want %+v", s.name, got, s.want)
		}
	}
}
