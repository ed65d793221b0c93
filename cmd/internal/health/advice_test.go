package health

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/maintain"
)

// refusal is why a command of an advice would be refused for the view that it was made for; nil if it would
// not be, or changes nothing.
func refusal(v *probe.View, command string) error {
	force := ""
	if before, reason, found := strings.Cut(command, " --force "); found {
		command, reason = before, strings.ReplaceAll(reason, "'", `"`)
		if _, err := fmt.Sscanf(reason, "%q", &force); err != nil || strings.ContainsAny(force, "$`\\") {
			return fmt.Errorf("the reason %s: %w", reason, err)
		}
	}
	words, o := strings.Fields(command), membership.Origin{View: v, Force: force}
	var gates []membership.Gate
	var err error
	if words[1] == "health" {
		return nil
	}
	switch strings.Join(words[1:min(3, len(words))], " ") {
	case "member replace":
		_, err = o.Replace(membership.Replacement{Who: words[3]})
	case "member remove":
		_, err = o.Remove(words[3])
	case "member promote":
		_, err = o.Promote(words[3])
	case "member add":
		_, err = o.Add(membership.Newcomer{Name: words[3], PeerURL: strings.Replace(words[4], "ADDRESS",
			"10.0.0.99", 1)})
	case "member update":
		to := membership.Address{PeerURLs: strings.Split(strings.Replace(words[4], "ADDRESS", "10.0.0.99", 1),
			",")}
		if len(words) > 5 {
			to.ClientURLs = words[6:]
		}
		_, err = o.Update(words[3], to, false)
	case "defrag":
		gates = defragGates(v)
	case "compact", "compact --keep":
		gates = compactGates(v)
	case "nospace":
		gates = nospaceGates(v)
	case "alarm disarm":
		gates = maintain.GatesOfDisarm(v, maintain.Alarms(v))
	case "backup create", "backup list", "backup verify", "doctor", "config show", "member list", "plan list",
		"alarm list", "restore data-dir", "restore plan", "restore survivor", "backup kit":
	case "backup copy", "backup trust", "setup", "setup --join", "setup --ca-keys", "setup --ca-keys=false":
	case "plan status", "recover", "restore rollback", "version":
	case "tls check", "tls init", "tls issue", "tls recover", "tls rotate":
	case "pause", "pause --end", "drill --identity", "identity check", "setup --pin", "setup --card":
	default:
		return errors.New("this test does not know it")
	}
	if err == nil {
		_, err = membership.PassGates(gates, force, nil)
	}
	return err
}

// accepted judges, and fails if any command that is advised would be refused.
func accepted(t *testing.T, name string, in Input) (commands int) {
	t.Helper()
	for _, f := range Judge(in) {
		if f.Next.IsZero() {
			t.Fatalf("%s: %s says nothing of what to do", name, f.Kind)
		}
		if got := strings.Count(f.Next.String(), "steward "); got != len(f.Commands) {
			t.Errorf("%s: %s: %d commands of %d are found in %q", name, f.Kind, len(f.Commands), got, f.Next)
		}
		for _, command := range f.Commands {
			if f.Cause == CauseSplitBrain { // it is for the other cluster, on which TestSplitBrain types it
				continue
			}
			if err := refusal(in.View, command.String()); err != nil {
				t.Errorf("%s: %s advises what is refused: %s: %v", name, f.Kind, command, err)
			}
			commands++
		}
	}
	return commands
}

// TestAdviceIsAccepted: no finding of any cluster of up to five members advises a command that is refused for
// that cluster, with any member dead, never started or a learner, and any other problem.
func TestAdviceIsAccepted(t *testing.T) {
	commands := 0
	for n := 1; n <= 5; n++ {
		for dead := range 1 << n {
			for _, odd := range []string{"", "learner", "never started"} {
				for _, ill := range ills {
					v := patterned(n, dead, odd)
					ill.make(v)
					commands += accepted(t, fmt.Sprintf("%d members, dead %0*b, the last one %s, %s", n, n,
						dead, odd, ill.name), Input{Now: now, View: v, Backup: backedUp()})
				}
				if t.Failed() {
					return
				}
			}
		}
	}
	if commands < 1000 {
		t.Errorf("only %d commands were met", commands)
	}
}

// TestCommandsQuoteNames checks that a name is one argument, and never a command of its own.
func TestCommandsQuoteNames(t *testing.T) {
	f := Judge(Input{Now: now, Copies: []Copy{{Name: "b; steward defrag", Err: errors.New("denied")}}})[0]
	const want = "steward backup list --store 'b; steward defrag'"
	if f.Next.String() != want || len(f.Commands) != 1 || f.Commands[0].String() != want {
		t.Errorf("%q has the commands %q", f.Next, f.Commands)
	}
}

func TestCommandsKeepChains(t *testing.T) {
	const chain = "steward setup && steward backup prune"
	got := commandLines(hint.F("here: {steward setup} && {steward backup prune}; {steward health}"))
	if len(got) != 2 || got[0].String() != chain || got[1].String() != "steward health" {
		t.Errorf("got %q", got)
	}
}

// ills are what may be wrong with a cluster besides; the first member has them.
var ills = []struct {
	name string
	make func(v *probe.View)
}{
	{"nothing else", func(*probe.View) {}},
	{"full", func(v *probe.View) { v.Answers[0].Alarms = []probe.Alarm{{Member: 1, Kind: "NOSPACE"}} }},
	{"corrupt", func(v *probe.View) { v.Answers[0].Alarms = []probe.Alarm{{Member: 1, Kind: "CORRUPT"}} }},
	{
		"an alarm of a member that is gone",
		func(v *probe.View) { v.Answers[0].Alarms = []probe.Alarm{{Member: 99, Kind: "NOSPACE"}} },
	},
	{"a CORRUPT alarm of a member that is gone", func(v *probe.View) {
		for i := range v.Answers {
			if v.Answers[i].Err == nil {
				v.Answers[i].Alarms = []probe.Alarm{{Member: 99, Kind: "CORRUPT"}}
			}
		}
	}},
	{"full of keys", func(v *probe.View) {
		a := &v.Answers[0]
		a.Alarms, a.DBSize, a.DBInUse = []probe.Alarm{{Member: 1, Kind: "NOSPACE"}}, 2<<30, 2<<30
		if a.Hash != nil {
			a.Hash = &probe.Hash{Revision: a.Revision, Compact: a.Revision, Sum: 7}
		}
	}},
	{"fragmented", func(v *probe.View) { v.Answers[0].DBSize, v.Answers[0].DBInUse = 1<<30, 1<<28 }},
	{"near its quota", func(v *probe.View) { v.Answers[0].DBSize = 2 << 30 }},
	{"other data", func(v *probe.View) {
		if h := v.Answers[0].Hash; h != nil {
			v.Answers[0].Hash = &probe.Hash{Revision: h.Revision, Compact: h.Compact, Sum: 99}
		}
	}},
	{"cut off", func(v *probe.View) { v.Answers[0].Leader, v.Answers[0].Quorum = 0, false }},
	{"of another cluster", func(v *probe.View) { v.Answers[0].ClusterID = 0xd }},
	{"other members", func(v *probe.View) {
		v.Answers[0].Members = v.Answers[0].Members[:max(0,
			len(v.Answers[0].Members)-1)]
	}},
	{"in mid-upgrade", func(v *probe.View) { v.Answers[0].Version = "3.7.0" }},
	{"behind", func(v *probe.View) { v.Answers[0].Applied = 1 }},
	{"a loopback URL", func(v *probe.View) {
		for i := range v.Answers {
			if m := v.Answers[i].Members; len(m) > 0 {
				m[0].ClientURLs = []string{"https://127.0.0.1:2379"} // all have one list
			}
		}
	}},
	{"a peer URL that nobody reaches", func(v *probe.View) {
		for i := range v.Answers {
			v.Answers[i].PeerAsked = v.Answers[i].Err == nil
		}
		if v.Answers[0].Err == nil {
			v.Answers[0].PeerErr = errors.New("connection refused")
		}
	}},
	{"no rights", func(v *probe.View) { v.Answers[0].AuthRefused, v.Answers[0].Members = true, nil }},
}

// patterned is a cluster of n members with some dead, and the last one odd. The first voter that is up leads,
// if there is a quorum.
func patterned(n, dead int, odd string) *probe.View {
	v := well(n)
	all := v.Answers[0].Members
	last := &all[n-1]
	if last.Learner = odd == "learner" && n > 1; last.Learner {
		a := &v.Answers[n-1]
		a.Learner, a.Members, a.Quorum, a.Hash = true, nil, false, nil
	}
	if odd == "never started" {
		last.Name, last.ClientURLs, dead = "", nil, dead|1<<(n-1)
	}
	voters, up, leader := 0, 0, uint64(0)
	for i, m := range all {
		if dead>>i&1 == 1 {
			lost(v, i+1)
		}
		if m.Learner {
			continue
		}
		if voters++; dead>>i&1 == 0 {
			up++
			if leader == 0 {
				leader = m.ID
			}
		}
	}
	if up <= voters/2 {
		leader = 0
	}
	for i := range v.Answers {
		if a := &v.Answers[i]; a.Err == nil {
			a.Leader, a.After.Leader, a.Quorum = leader, leader, a.Quorum && leader != 0
		}
	}
	return v
}
