package cli

import (
	"slices"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/plan"
)

// TestRestoreKilled kills `restore run` on three masters: a plain one, one with its data on a mount point,
// and one with its WAL apart. A rollback gives the old state back byte for byte, and a resumed run restores
// the cluster. It takes seven points by chance; `make soak` takes all, and kills the rollback too.
func TestRestoreKilled(t *testing.T) {
	lab.System(t)
	t.Parallel()
	o := newOrdeal(newFleet(t, 3, 3, machines.EtcdOptions{}))
	o.varyLayouts()
	o.freeze()
	o.openPlan()
	reversible := reversibleSteps(o.plan.Steps)
	resumed := pointsOf(o.plan.Steps, doMoments...)
	if lab.Soaking() {
		o.rollBackFromEverywhere(reversible)
	} else {
		// After the last point the plan is done, but its keys are still there.
		resumed = append(o.somePoints(4, resumed[:len(resumed)-1]), resumed[len(resumed)-1])
		// One rollback always has everything to undo.
		last := pointsOf(reversible[len(reversible)-1:], doMoments...)
		for _, point := range append(o.somePoints(1, pointsOf(reversible, doMoments...)),
			o.somePoints(1, last)...) {
			o.killAt(point)
			o.rollBack("a kill " + point)
			o.openPlan()
		}
	}
	for _, m := range o.c.Members {
		o.c.Start(t, m)
	}
	for _, m := range o.c.Members {
		if got := o.keysOn(m); string(got.Kvs[0].Value) != "spoiled" {
			t.Fatalf("after the rollbacks, %s serves %v", m.Name, got.Kvs)
		}
	}
	if reached := o.complete("run", resumed...); len(reached) != len(resumed) {
		t.Errorf("killed at %q, want %q", reached, resumed)
	}
	o.wantRestored()
	t.Logf("result: %d steps, resumed from %d points", len(o.plan.Steps), len(resumed))
}

// rollBackFromEverywhere uses one plan for each moment of each action, and kills all its hosts there.
func (o *ordeal) rollBackFromEverywhere(steps []plan.Step) {
	o.t.Helper()
	var actions []string
	for _, s := range steps {
		if !slices.Contains(actions, s.Action) {
			actions = append(actions, s.Action)
		}
	}
	for _, action := range actions {
		same := stepsWhere(steps, func(s plan.Step) bool { return s.Action == action })
		for _, moment := range doMoments {
			o.killAt(pointsOf(same, moment)...)
			o.rollBack("a kill " + moment + " " + action)
			for _, h := range o.hosts { // the unused data of all plans would fill the disks
				h.Script(o.t, "rm -rf /var/lib/etcd.new-* /var/lib/etcd/new-* /srv/etcd/wal.new-*")
			}
			o.openPlan()
		}
		o.t.Logf("result: %s rolled back from %d points", action, len(same)*len(doMoments))
	}
	o.killAt("after do " + steps[len(steps)-1].Name)
	reached := o.rollBack("kills of the rollback", pointsOf(steps, undoMoments...)...)
	o.t.Logf("result: the rollback resumed from %d points", len(reached))
	o.openPlan()
}
