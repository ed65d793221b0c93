package health

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

func inPods(in Input, pods host.Pods) Input {
	in.Owner = nil // a distribution runs etcd on its masters
	in.Place.Pods = &pods
	return in
}

var (
	needsMaster = regexp.MustCompile(`systemctl|journalctl|crictl|timedatectl|kubeadm|\bPOD\b|on (a|the|each|its) ` +
		`(masters?|host)|steward (doctor|setup|backup kit|restore|member (add|replace|join|update)|tls [a-bd-z])|` +
		`(^|[,;] |[^f] \S+: )steward recover`)
	deletesVolume = regexp.MustCompile(`(delete|remove|replace|empty|wipe)[^;]*(volume|pvc)`)
	namesPod      = regexp.MustCompile(`(?:kubectl logs|kubectl exec -it|container of) ([^\s:;]*)`)
)

// checkAdviceInPods returns the kinds that were found.
func checkAdviceInPods(t *testing.T, name string, in Input) (kinds []Kind) {
	t.Helper()
	for _, f := range Judge(inPods(in, host.Pods{})) {
		kinds = append(kinds, f.Kind)
		advice := f.Next.String() + "; " + f.NotReady
		if f.Next.IsZero() || needsMaster.MatchString(advice) || deletesVolume.MatchString(advice) {
			t.Errorf("%s: %s advises %q", name, f.Kind, advice)
		}
		for _, pod := range namesPod.FindAllStringSubmatch(advice, -1) {
			isNamed := func(m probe.Member) bool { return m.Name == strings.Trim(pod[1], "'") && m.Name != "" }
			lists := func(a probe.Answer) bool { return slices.ContainsFunc(a.Members, isNamed) }
			if !slices.ContainsFunc(in.View.Answers, lists) &&
				!slices.ContainsFunc(in.LeftOut, func(a *probe.Answer) bool { return lists(*a) }) {
				t.Errorf("%s: %s names a pod that is no member: %q", name, f.Kind, advice)
			}
		}
	}
	return kinds
}

// TestAdviceInPods covers every kind of finding, every pattern of silent members, and random views.
func TestAdviceInPods(t *testing.T) {
	rng := seed(t)
	for _, kubernetes := range []string{"127.0.0.1", ""} {
		t.Setenv("KUBERNETES_SERVICE_HOST", kubernetes)
		var found []Kind
		for _, c := range slices.Concat(reachCases, dataCases, hostCases, backupCases) {
			in := Input{Now: now, View: well(3), Backup: backedUp()}
			c.in(&in)
			found = append(found, checkAdviceInPods(t, c.name, in)...)
		}
		for _, k := range Kinds {
			if !slices.Contains(found, k) {
				t.Errorf("no case finds %s in pods", k)
			}
		}
		for i := 0; i < 300 && !t.Failed(); i++ {
			n, ill := 1+rng.IntN(5), pick(rng, ills...)
			v := patterned(n, rng.IntN(1<<n), pick(rng, "", "learner", "never started"))
			ill.make(v)
			checkAdviceInPods(t, ill.name, Input{Now: now, View: v, Backup: anyBackup(rng, now)})
			checkAdviceInPods(t, "any view", Input{Now: now, View: anyView(rng, now)})
		}
	}
}

func TestLostQuorumInPods(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	const recoverM4 = "kubectl exec -it m4 -c etcd -- /steward/steward recover"
	ahead := leaderless(lost(well(5), 1, 2, 5))
	ahead.Answers[3].Applied++
	ahead.Answers[3].Index++
	locked := lost(well(5), 1, 2, 3, 4, 5)
	locked.Answers[3].AuthRefused, locked.Answers[3].AuthErr = true, probe.ErrLoginQuorum
	stored := host.Pods{Names: map[string]string{"https://10.0.0.1:2379": "m1", "https://10.0.0.4:2379": "m4"}}
	for _, c := range []struct {
		view *probe.View
		want finding
	}{
		{ahead, finding{Critical, QuorumLost, "", "", "kubectl logs m1 -c etcd"}},
		{ahead, finding{Critical, QuorumLost, "", "", recoverM4}},
		{locked, finding{Critical, "auth-refused", "0000000000000004", "", recoverM4}},
		{lost(well(3), 1, 2, 3), finding{Critical, NoAnswer, "", "", "kubectl logs m1 -c etcd"}},
		{lost(well(3), 3), finding{Warning, "unreachable", "m3", "", "kubectl logs m3 -c etcd"}},
	} {
		if got := Judge(inPods(Input{Now: now, View: c.view}, stored)); !has(got, c.want) {
			t.Errorf("got %s\nwant %+v", list(got), c.want)
		}
	}
	if got := list(Judge(inPods(Input{Now: now, View: leaderless(well(3))}, stored))); strings.Contains(got, "recover") {
		t.Errorf("all members answer, and one is to be recovered: %s", got)
	}
}

// TestReplacedInPods lets m1 be restored, and m2 and m3 keep the old data. The survey reaches any of them.
func TestReplacedInPods(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	const oldID, newID, otherID = 0xc, 0xd, 0xe
	stores := []map[uint64]bool{nil, {oldID: false}, {oldID: true, newID: false}, {oldID: false, newID: true}}
	for situation := range 8 * 2 * 2 * 2 * len(stores) {
		bit := func(i int) bool { return situation>>i&1 == 1 }
		hasQuorum, hadJoined, isOther, store := bit(3), bit(4), bit(5), stores[situation>>6]
		all := well(3).Answers
		all[0].ClusterID, all[0].Revision, all[0].Quorum = newID, 1_000_000_900, !hadJoined
		if !hadJoined {
			all[0].Members = all[0].Members[:1]
		}
		in := Input{Now: now, View: &probe.View{At: now}}
		for i := range all {
			a := &all[i]
			if i > 0 {
				a.Quorum = hasQuorum
			}
			if i > 0 && isOther {
				a.ClusterID, a.Members = otherID, a.Members[1:]
			}
			if bit(i) {
				in.View.Answers = append(in.View.Answers, *a)
			} else {
				in.LeftOut = append(in.LeftOut, a)
			}
		}
		if isOther && store[newID] { // TestReplacedAlone has that
			continue
		}
		got := Judge(inPods(in, host.Pods{IsReplaced: store}))
		if err := checkReplaced(got, !isOther); err != nil {
			t.Errorf("situation %08b: %v: %s", situation, err, list(got))
		}
	}
}

// TestReplacedAlone has a successor that does not answer.
func TestReplacedAlone(t *testing.T) {
	for _, isReplaced := range []bool{true, false} {
		stored := host.Pods{IsReplaced: map[uint64]bool{0xc: isReplaced, 0xd: !isReplaced}}
		got := Judge(inPods(Input{Now: now, View: lost(well(3), 1)}, stored))
		if has(got, finding{Critical, SplitBrain, "", "on m2, m3", "first get the restored"}) != isReplaced {
			t.Errorf("replaced: %t, and got %s", isReplaced, list(got))
		}
	}
}

func checkReplaced(got []Finding, isWanted bool) error {
	want := finding{
		Critical, SplitBrain, "", "replaced: 000000000000000c on m2, m3", "",
	}
	if slices.ContainsFunc(got, func(f Finding) bool { return f.Kind == SplitBrain }) != isWanted {
		return fmt.Errorf("a replaced cluster runs: %t", isWanted)
	}
	if !isWanted {
		return nil
	}
	for _, name := range []string{"m2", "m3"} {
		want.next = "kubectl exec -it " + name + " -c etcd -- /steward/steward recover"
		if !has(got, want) {
			return fmt.Errorf("want %+v", want)
		}
	}
	if regexp.MustCompile(`replicas|scale|exec -it m1|member remove|--adopt`).MatchString(list(got)) {
		return errors.New("other advice contradicts it")
	}
	return nil
}
