package recovery

import (
	"strings"
	"testing"
)

// TestWaits has the reasons that no exploration reaches. Each names a command, and ends with the change that
// it asks for.
func TestWaits(t *testing.T) {
	up := replica{cluster: 1, isUp: true}
	stored, joining := firstCluster(), firstCluster(replica{}, up, up)
	learner := Member{Name: "etcd-3", PeerURL: urlOf(3), ID: "3"}
	for name, c := range map[string]struct {
		start deployment
		cause func(*Pod)
		wait  Wait
		next  string
	}{
		"an absent learner": {
			joining, func(p *Pod) { p.Sides[0].Learners = []Member{learner} }, WaitEntry, "steward member remove etcd-3",
		},
		"a learner that runs": {joining, func(p *Pod) {
			p.Sides[0].Learners, p.Sides[0].Members = []Member{learner}, append(p.Sides[0].Members, learner)
		}, WaitTurn, "steward member promote etcd-3"},
		"a held upgrade": {
			joining, func(p *Pod) { p.Minor, p.OthersMinor = 5, 6 }, WaitVersion, "etcd 3.6, then: kubectl delete pod etcd-0",
		},
		"a full volume": {joining, func(p *Pod) { p.Free = 0 }, WaitRoom, "kubectl delete pod etcd-0"},
		"another address": {
			joining, func(p *Pod) { p.PeerURLs = []string{"http://new:2380"} }, WaitEntry, "steward member remove 0",
		},
		"a removal by a person": {firstCluster(replica{cluster: 1}, up, up), func(p *Pod) {
			p.HasServed, p.Sides[0].Voters = true, p.Sides[0].Voters[1:]
		}, WaitRemoved, "etcd-0 -c etcd -- steward recover"},
		"an alarm": {
			joining, func(p *Pod) { p.Sides[0].Alarms = []string{"CORRUPT"} }, WaitDivergence, "steward health",
		},
		"a refused login": {
			joining, func(p *Pod) { p.Sides, p.Unasked = nil, "wrong password" }, WaitSettings, "kubectl delete pod etcd-0",
		},
		"no --restore": {stored, func(p *Pod) { p.MayRestore = false }, WaitPermission, "kubectl delete pod etcd-0"},
		"no --new":     {stored, func(p *Pod) { p.HasBackups = false }, WaitPermission, "kubectl delete pod etcd-0"},
		"no store":     {stored, func(p *Pod) { p.Store = NoStore() }, WaitSettings, "kubectl delete pod etcd-0"},
		"a break":      {stored, func(p *Pod) { p.Store.Break = true }, WaitHistory, "steward recover"},
		"a recent backup": {
			stored, func(p *Pod) { p.Store.Recording, p.StoreURL = true, "s3://a/b" }, WaitRecording, "--restore-from s3://a/b",
		},
	} {
		p := c.start.look(0, blindness{})
		if AtStart(p).Action == Refuse {
			t.Errorf("%s: it waits without that cause too: %s", name, AtStart(p).Found)
		}
		c.cause(&p)
		got := AtStart(p)
		if got.Action != Refuse || got.Wait != c.wait || !strings.Contains(got.Next.String(), c.next) {
			t.Errorf("%s: %s, %s: %s Next: %s", name, got.Action, got.Wait, got.Found, got.Next)
		}
	}
}

// TestPersonQueues: the learner of the pod before is silent while its etcd starts.
func TestPersonQueues(t *testing.T) {
	up := replica{cluster: 1, isUp: true}
	d := firstCluster(replica{}, up, up)
	p := d.look(0, blindness{})
	p.Sides[0].Learners = []Member{{PeerURL: urlOf(3), ID: "3"}}
	if got := InPod(p, Wishes{}); got.Action != Rejoin || got.Wait != WaitTurn {
		t.Errorf("%s, %s: %s", got.Action, got.Wait, got.Found)
	}
}

// TestStoreLeadsOnlyHome: without endpoints, the first member knows the others only from the store.
func TestStoreLeadsOnlyHome(t *testing.T) {
	up := replica{cluster: 1, isUp: true}
	d := firstCluster(replica{}, up, up)
	for isListed, want := range map[bool]Action{true: Rejoin, false: Refuse} {
		p := d.look(0, blindness{})
		for i := range p.Peers {
			p.Peers[i].OnlyStored, p.Peers[i].ListsSelf = true, isListed
		}
		if got := AtStart(p); got.Action != want {
			t.Errorf("listed: %v; got %s: %s", isListed, got.Action, got.Found)
		}
	}
}

// TestAnswersInPod: a mistyped name decides nothing, and a hint keeps the answers that were given.
func TestAnswersInPod(t *testing.T) {
	away := replica{cluster: 1, isAway: true}
	d := firstCluster(away, away, replica{cluster: 1, isUp: true})
	gone := []string{"etcd-0", "etcd-1"}
	for _, c := range []struct {
		w           Wishes
		isStoreDown bool
		want        Action
		next        string
	}{
		{w: Wishes{Gone: gone}, want: Survive},
		{w: Wishes{Gone: gone, Use: "stor"}, want: Refuse, next: "etcd-0, etcd-1, etcd-2, store"},
		{w: Wishes{Gone: gone, Use: "etcd-0"}, want: Refuse, next: "exec -it etcd-0"},
		{w: Wishes{Gone: gone[:1]}, want: AskSilent, next: "recover --gone etcd-0,etcd-1"},
		{w: Wishes{Gone: gone}, isStoreDown: true, want: Refuse, next: "--use survivor --gone etcd-0,etcd-1"},
		{w: Wishes{Gone: gone, Use: UseSurvivor}, isStoreDown: true, want: Survive},
		{w: Wishes{Gone: gone, Use: UseStore}, want: Restore},
	} {
		d.isStoreDown = c.isStoreDown
		got := InPod(d.look(2, blindness{}), c.w)
		if got.Action != c.want || !strings.Contains(got.Next.String(), c.next) {
			t.Errorf("%+v: %s: %s Next: %s", c.w, got.Action, got.Found, got.Next)
		}
	}
}

// TestAlarmsInPod: in a member's pod, `steward recover` clears no alarm, and names the pod of stewardd.
func TestAlarmsInPod(t *testing.T) {
	up := replica{cluster: 1, isUp: true}
	for alarm, command := range map[string]string{"NOSPACE": "steward nospace", "CORRUPT": "steward alarm disarm"} {
		d := firstCluster(up, up, up)
		p := d.look(2, blindness{})
		p.Sides[0].Alarms = []string{alarm}
		got := InPod(p, Wishes{})
		if got.Action != Refuse || got.Next.String() != "in the pod of stewardd: "+command {
			t.Errorf("%s: %s: %s Next: %s", alarm, got.Action, got.Found, got.Next)
		}
	}
}
