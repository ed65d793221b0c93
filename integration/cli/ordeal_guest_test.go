package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/guest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/cluster"
)

// TestRestoreInGuest restores masters that have a kernel, a clock and a disk of their own.
func TestRestoreInGuest(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	t.Run("power", testPowerCuts)
	t.Run("writes", testCrashPoints)
}

// moveIntoGuest freezes the cluster, and turns its last master into a guest, which is off.
func (o *ordeal) moveIntoGuest() *guest.Guest {
	o.t.Helper()
	o.freeze()
	last := len(o.hosts) - 1
	g := guest.From(o.t, o.n.Machines[last])
	o.hosts[last] = g
	return g
}

// testPowerCuts has a guest as the second of two masters. The store survives its power cuts.
func testPowerCuts(t *testing.T) {
	o := newOrdeal(newFleet(t, 2, 2, machines.EtcdOptions{}))
	g := o.moveIntoGuest()
	g.Boot(t)
	o.freeze()
	o.openPlan()
	o.refuseWrongClock(g)

	// The points from the first write of data to the last one at which a rollback is possible.
	steps := reversibleSteps(o.plan.Of(o.c.Members[1].MemberName))
	steps = steps[slices.IndexFunc(steps, func(s plan.Step) bool { return s.Action == cluster.Rebuild }):]
	const lies = 5
	cut := func(point string) {
		o.killAt(point)
		g.PowerCut()
		g.Boot(t)
	}
	for range lies {
		point := o.somePoints(1, pointsOf(steps[1:len(steps)-1], doMoments...))[0]
		o.killAt(point)
		g.DropWrites(t)
		lost := "the loss of all writes " + point
		o.wantRefusal(lost, o.advance([]int{1})[1], 1, "the disk has lost writes")
		g.PowerCut()
		g.Boot(t)
		o.rollBack(lost)
		o.openPlan()
	}
	for _, point := range pointsOf(steps, "after do") {
		cut(point)
		o.rollBack("a power cut " + point)
		o.openPlan()
	}
	for _, point := range pointsOf(steps, doMoments...) {
		cut(point)
	}
	o.complete("run")
	o.wantRestored()
}

// refuseWrongClock wants a master whose clock is an hour off to be refused.
func (o *ordeal) refuseWrongClock(g *guest.Guest) {
	o.t.Helper()
	g.SetClock(o.t, time.Hour)
	o.wantRefusal("a wrong clock", o.advance([]int{1})[1], 4, "clock")
	g.SetClock(o.t, 0)
	o.wantUnchanged("a wrong clock")
}

// testCrashPoints records all writes of a single master's restore, and boots from the disk as it was after
// some of them. That reaches the instants inside of steps. The store is on the same disk.
func testCrashPoints(t *testing.T) {
	f := newFleet(t, 1, 1, machines.EtcdOptions{})
	f.n.Machines[0].Script(t, `mkdir /var/backups/store
		sed -i '/^s3:/d; s|^store:.*|store: file:///var/backups/store|' /etc/steward/steward.yaml`)
	o := newOrdeal(f)
	g := o.moveIntoGuest()
	g.BootRecording(t)
	o.freeze()
	g.Script(t, "sync")
	first := g.Recorded(t)
	if r := o.commandOn(g, "run", "--single", "--identity", ordealIdentity)(); r.Code != 0 {
		t.Fatal(r.Err())
	}
	count, verbs := g.Recorded(t)-first, slices.Repeat([]string{"run", "rollback"}, 8)
	for i, verb := range verbs {
		n := (i*count + o.chance.IntN(count)) / len(verbs) // one of each equal share
		at := fmt.Sprintf("a crash at request %d of %d", n, count)
		t.Log(at)
		g.PowerCut()
		g.Rewind(t, first+n)
		g.Boot(t)
		o.recoverSingle(at, verb)
	}
}

// recoverSingle resumes or rolls back the restore of a single master, which may have got anywhere.
func (o *ordeal) recoverSingle(after, verb string) {
	o.t.Helper()
	switch r, _ := o.restoreOn(o.t.Context(), o.hosts[0], nil, verb); {
	case verb == "rollback" && regexp.MustCompile("can only go forward|is done").MatchString(r.Stderr):
		o.recoverSingle(after, "run")
	case r.Code == 0 && verb == "run", strings.Contains(r.Stderr, "the last one is done"):
		o.wantServed(o.c.Members[0])
	case r.Code == 0:
		o.wantUnchanged(after)
	case strings.Contains(r.Stderr, "no restore is in progress"): // it was still being planned
		o.wantUnchanged(after)
		return
	default:
		o.t.Errorf("steward restore %s after %s: %v", verb, after, r.Err())
	}
	o.wantNoLitter(after)
}
