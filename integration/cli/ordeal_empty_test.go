package cli

import (
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/cluster"
)

// TestRestoreKilledEmpty covers the steps that TestRestoreKilled lacks. A restore of two etcds is killed and
// rolled back. Then all masters are emptied, and their restore is killed at every moment of the steps for
// node kits and for the second etcd.
func TestRestoreKilledEmpty(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	o := newOrdeal(newFleet(t, 3, 3, machines.EtcdOptions{}))
	events := o.c.Events(t)
	if _, err := events.Client(t).Put(t.Context(), "key", "old"); err != nil {
		t.Fatal(err)
	}
	for _, m := range o.c.Members {
		o.c.RunAPIServerUnit(t, m, events)
		o.run(0, m.Machine, "backup", "kit")
	}
	o.trustEachOther()
	for _, h := range o.hosts {
		h.Script(t, "systemctl stop kube-apiserver")
	}
	o.freeze()
	o.openPlan()
	o.killAt("after do prepare-etcd1")
	second := func(s plan.Step) bool { return len(s.Args) > 0 }
	o.rollBack("a restore of two etcds", pointsOf(stepsWhere(o.plan.Steps, second), "after undo")...)
	wantValue(t, events, "old")

	for _, h := range o.hosts {
		h.Script(t, emptyKubespray)
	}
	o.openPlan()
	kitSteps := []string{cluster.Announce, cluster.ShareKits, cluster.InstallKit}
	points := pointsOf(stepsWhere(o.plan.Steps, func(s plan.Step) bool {
		return second(s) || slices.Contains(kitSteps, s.Action)
	}), doMoments...)
	reached := o.complete("run", points...)
	if len(reached) != len(points) || !strings.Contains(strings.Join(reached, " "), cluster.InstallKit) {
		t.Errorf("killed at %q, want %q", reached, points)
	}
	o.wantPhase(plan.Done)
	for _, m := range o.c.Members {
		o.wantServed(m)
		o.c.WaitAPIServer(t, m)
	}
	wantValue(t, events, "")
	o.wantNoLitter("the restore")
	t.Logf("result: resumed from %d points", len(points))
}
