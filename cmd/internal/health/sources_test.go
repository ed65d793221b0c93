package health

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/probe"
)

func each(v *probe.View, change func(*probe.Answer)) {
	for i := range v.Answers {
		if v.Answers[i].Err == nil {
			change(&v.Answers[i])
		}
	}
}

// withoutSource takes a source of facts away from a view, as probe reports that.
var withoutSource = map[string]func(*probe.View){
	"nothing": same,
	"metrics": func(v *probe.View) {
		each(v, func(a *probe.Answer) { a.Metrics, a.ClockKnown, a.V2Err = nil, false, errSilent })
	},
	"peer ports":    func(v *probe.View) { each(v, func(a *probe.Answer) { a.PeerErr = errSilent }) },
	"other members": func(v *probe.View) { lost(v, 2, 3) },
	"one member":    func(v *probe.View) { lost(v, 3).Answers[0].Hears = map[uint64]bool{3: true} },
	"permissions": func(v *probe.View) {
		each(v, func(a *probe.Answer) { a.Hash, a.HashErr, a.AuthRefused = nil, errSilent, true })
	},
	"the quota in the status, as before 3.6": func(v *probe.View) {
		each(v, func(a *probe.Answer) { a.Metrics, a.Quota = nil, 0 })
	},
	"fresh hashes": func(v *probe.View) {
		v.Kept = true
		each(v, func(a *probe.Answer) { a.Hash = &probe.Hash{Revision: 800, Compact: 700, Sum: 1} })
	},
}

var errSilent = errors.New("no answer")

// memberFaults are made on one member. Each belongs to a check.
var memberFaults = []struct {
	check string
	kind  Kind
	make  func(*probe.Answer)
}{
	{"quota", "quota", func(a *probe.Answer) { a.DBSize, a.DBInUse = a.Quota*96/100, a.Quota*96/100 }},
	{"disks", "slow-fsync", func(a *probe.Answer) { a.Metrics.Fsync = withDisk(100, 100) }},
	{"clocks", "clock", func(a *probe.Answer) { a.Clock = time.Hour }},
	{"data", Divergence, func(a *probe.Answer) { a.Hash.Sum++ }},
	{"peer-ports", "peer-unreachable", func(a *probe.Answer) { a.PeerErr = errSilent }},
	{"raft", "lag", func(a *probe.Answer) { a.Index, a.After.Index = 9000, 9000 }},
	{"versions", "version-old", func(a *probe.Answer) { a.Version = "3.4.37" }},
}

// surveyed is a healthy cluster with every source.
func surveyed() *probe.View {
	v := well(3)
	each(v, func(a *probe.Answer) {
		a.PeerAsked, a.Metrics.Peers = true, map[uint64]bool{1: true, 2: true, 3: true}
	})
	return v
}

var destructive = regexp.MustCompile(`steward (restore|member (remove|replace))|--force|(?i:no quorum)`)

// TestSources takes each source away in turn. A fault is found, or its check names the member as not checked.
// A healthy cluster gets no destructive advice, and no finding about anything but the way to it.
func TestSources(t *testing.T) {
	for source, takeAway := range withoutSource {
		v := surveyed()
		takeAway(v)
		got := Examine(Input{Now: now, View: v, Backup: backedUp()})
		if (got.NotChecked() == "") != (source == "nothing") {
			t.Errorf("without %s: not checked: %q", source, got.NotChecked())
		}
		for _, f := range got.Findings {
			aboutTheWay := f.Kind == "auth-refused" || f.Kind == "unreachable" && source == "one member"
			if f.Severity > Info && !aboutTheWay || destructive.MatchString(f.Text+f.Next.String()) {
				t.Errorf("without %s, a healthy cluster has %+v", source, f)
			}
		}
		for _, fault := range memberFaults {
			for member, name := range []string{"m1", "m2", "m3"} {
				v := surveyed()
				fault.make(&v.Answers[member])
				takeAway(v)
				got := Examine(Input{Now: now, View: v, Backup: backedUp()})
				if !isMentioned(got, fault.check, fault.kind, name) {
					t.Errorf("without %s, %s of %s vanishes: %+v", source, fault.kind, name, got)
				}
			}
		}
	}
}

func isMentioned(r Report, check string, kind Kind, member string) bool {
	c := r.Checks[slices.IndexFunc(r.Checks, func(c Check) bool { return c.Name == check })]
	if slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Kind == kind }) {
		return c.Result == Failed
	}
	return c.Result != Passed && strings.Contains(r.NotChecked(), member) &&
		slices.ContainsFunc(c.Omissions, func(o Omission) bool { return slices.Contains(o.Members, member) })
}

// TestDeathUnseen kills a member of a cluster of which only m1 answers here. Each source shows it alone.
func TestDeathUnseen(t *testing.T) {
	for source, shows := range map[string]func(*probe.View){
		"connections": func(v *probe.View) { delete(v.Answers[0].Metrics.Peers, 3) },
		"messages":    func(v *probe.View) { v.Answers[0].Hears = map[uint64]bool{2: true, 3: false} },
		"peer port": func(v *probe.View) {
			v.Answers[0].Metrics, v.SilentPeers = nil, map[uint64]error{3: errSilent}
		},
	} {
		v := lost(surveyed(), 2, 3)
		shows(v)
		got := Judge(Input{Now: now, View: v})
		if !has(got, finding{Warning, "unreachable", "m3", "is down", ""}) ||
			!has(got, finding{Warning, "fault-tolerance", "", "another voter", "start etcd on m3"}) ||
			strings.Contains(list(got), `"m2"`) || destructive.MatchString(list(got)) {
			t.Errorf("by %s: got %s", source, list(got))
		}
	}
}
