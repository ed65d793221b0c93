package recovery

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

var controllers = []Member{
	{Name: "m1", PeerURL: "https://10.0.0.1:2380", ID: "1"},
	{Name: "m2", PeerURL: "https://10.0.0.2:2380", ID: "2"},
	{Name: "m3", PeerURL: "https://10.0.0.3:2380", ID: "3"},
}

// controller returns what m1 sees on k0s. Its etcd answers if the disk is in use.
func controller(d Disk, hasQuorum bool, listening ...string) Master {
	m := Master{
		Host: "m1", Self: controllers[0], Foreign: "k0s", Disk: d, Listening: listening,
		Controller: &host.Controller{Dir: "/var/lib/k0s", Name: "m1", PeerAddress: "10.0.0.1"},
		Store:      Store{State: fact.Read, Configured: true, Revision: 900, Cluster: "c", Members: controllers},
	}
	if d.State == InUse {
		side := Side{Cluster: d.Cluster, Members: controllers[:1], Voters: d.Voters, Revision: d.Revision}
		if side.Quorum = hasQuorum; hasQuorum {
			side.Members = d.Voters
		}
		m.Sides, m.Disk.Voters = []Side{side}, nil
	}
	return m
}

// procedure names the steps of a choice by their decisive command.
func procedure(c Choice) string {
	steps := hint.Join("\n", c.ByHand...).String()
	for _, name := range []string{"k0s token create", "restore survivor", "restore data-dir"} {
		if strings.Contains(steps, name) {
			return name
		}
	}
	return string(c.Action)
}

func TestK0s(t *testing.T) {
	disk := func(state Disk, cluster string, revision int64, voters int) Disk {
		state.Cluster, state.Member, state.Revision, state.Voters = cluster, "1", revision, controllers[:voters]
		return state
	}
	used, sound, damaged := Disk{State: InUse}, Disk{State: Sound}, Disk{State: Damaged}
	twoOfThree := controller(disk(used, "c", 950, 3), true, "m2")
	twoOfThree.Sides[0].Members = controllers[:2]
	withoutDaemon := controller(disk(used, "c", 950, 3), true, "m2", "m3")
	withoutDaemon.Unfinished = Unfinished{Changed: true, DaemonDown: true}
	const join, survive, restore = "k0s token create", "restore survivor", "restore data-dir"
	for name, c := range map[string]struct {
		m          Master
		w          Wishes
		want, says string
	}{
		"healthy":           {controller(disk(used, "c", 950, 3), true, "m2", "m3"), Wishes{}, "nothing", "whole"},
		"no stewardd":       {withoutDaemon, Wishes{}, "refuse", "steward setup --join"},
		"one is absent":     {twoOfThree, Wishes{}, "refuse", "on m3, or on a new machine"},
		"silent":            {Master{Host: "m1", Controller: &host.Controller{}, Disk: used}, Wishes{}, "refuse", "k0s stop"},
		"stopped":           {controller(disk(sound, "c", 800, 3), false, "m2"), Wishes{}, "refuse", "k0s start"},
		"wiped":             {controller(Disk{State: NoData}, false, "m2", "m3"), Wishes{}, join, "open on m2, m3"},
		"begun anew":        {controller(disk(used, "c", 200, 1), true, "m2", "m3"), Wishes{}, join, "not that of"},
		"left out":          {controller(disk(used, "old", 500, 3), false, "m2"), Wishes{}, join, "not that of"},
		"damaged":           {controller(disk(damaged, "c", 800, 3), false, "m2", "m3"), Wishes{}, join, "damaged"},
		"damaged and alone": {controller(disk(damaged, "c", 800, 3), false), Wishes{}, survive, "damaged"},
		"the survivor":      {controller(disk(used, "c", 950, 3), false), Wishes{}, survive, "without a quorum"},
		"all lost":          {controller(Disk{State: NoData}, false), Wishes{}, restore, "data of m2, m3 is lost too"},
		"not checked":       {controller(Disk{State: NotChecked}, false, "m2"), Wishes{}, "refuse", "steward doctor"},
		"just restored": {
			controller(disk(sound, "new", 1_000_000_800, 1), false, "m2"), Wishes{}, "refuse", "k0s start",
		},
		"said to be lost": {
			controller(disk(sound, "c", 800, 3), false, "m2"), Wishes{Wiped: []string{"m1"}}, join, "You have said",
		},
		"an earlier time": {
			controller(disk(used, "c", 950, 3), true, "m2", "m3"),
			Wishes{Point: "--to-time -5m", PointFlags: []string{"--to-time", "T"}},
			restore, "data-dir --to-time T",
		},
	} {
		got := Choose([]Master{c.m}, c.w)
		text := fmt.Sprint(got.Found, got.Does, got.Next, got.ByHand)
		if procedure(got) != c.want || !strings.Contains(text, c.says) {
			t.Errorf("%s: got %s, want %s and %q: %s", name, procedure(got), c.want, c.says, text)
		}
	}
}

// TestK0sKeepsData: whatever a controller sees, steward takes no step itself, and no printed step gives up
// data of the cluster, or restores the store beside a controller that may work.
func TestK0sKeepsData(t *testing.T) {
	r := rand.New(rand.NewPCG(lab.Seed(t), 0))
	disks := []Disk{{State: NoData}, {State: NotChecked}, {State: Sound}, {State: Damaged}, {State: InUse}}
	for range 2000 {
		d := disks[r.IntN(len(disks))]
		if d.State != NoData && d.State != NotChecked {
			d.Cluster, d.Member, d.Voters = []string{"c", "other"}[r.IntN(2)], "1", controllers[:1+2*r.IntN(2)]
			d.Revision = []int64{200, 900, 950, 1_000_000_800}[r.IntN(4)]
		}
		m := controller(d, r.IntN(2) == 0, []string{"m2", "m3"}[:r.IntN(3)]...)
		m.Store.Break = r.IntN(4) == 0
		c := Choose([]Master{m}, Wishes{})
		isOurs := d.Cluster == "c" && len(d.Voters) == 3 || d.Revision > 1_000_000_000
		isPrecious := d.State == NotChecked || isOurs && d.State != Damaged
		got := procedure(c)
		if c.Action.Weight() > 0 || isPrecious && slices.Contains([]string{"k0s token create", "restore data-dir"}, got) ||
			got == "restore data-dir" && len(m.Listening) > 0 {
			t.Fatalf("%s for %+v", got, m)
		}
	}
}

// TestForeignRewind: the refusal of a restore leads to that restore, not to a finding.
func TestForeignRewind(t *testing.T) {
	m := controller(Disk{State: InUse, Cluster: "c", Revision: 950, Voters: controllers}, true)
	m.Controller, m.Foreign = nil, "k3s"
	c := Choose([]Master{m}, Wishes{Point: "--to-revision 7", PointFlags: []string{"--to-revision", "7"}})
	if c.Action != Refuse || !strings.Contains(c.Next.String(), "steward restore plan --to-revision 7") {
		t.Errorf("got %+v", c)
	}
}
