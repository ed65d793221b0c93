package tlsway

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/membership/pki/rollout"
)

// TestKilled kills the commands at twelve random points, and rolls one plan back.
func TestKilled(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	o := newOrdeal(t, "3.6", assorted)
	for i, count := range []int{5, 2, 5} {
		if planKinds[i] == rollout.RotateLeaf {
			o.openTrial(rollout.RotateLeaf, "").rollBackFrom(rollout.ActionInstall)
		}
		tr := o.openTrial(planKinds[i], "")
		points := tr.pointsAt(journaled)
		o.random.Shuffle(len(points), func(a, b int) { points[a], points[b] = points[b], points[a] })
		tr.killAt(points[:count], 0)
	}
}

func TestKilledEverywhere(t *testing.T) {
	lab.Soak(t)
	killEverywhere := func(o *ordeal, moments ...string) {
		for _, kind := range planKinds {
			tr := o.openTrial(kind, "")
			tr.killAt(tr.pointsAt(moments), 20*time.Second)
		}
	}
	t.Run("pods", func(t *testing.T) { killEverywhere(newOrdeal(t, "3.7", allPods), journaled...) })
	// Only this moment repeats an action, and only actions depend on the flavour.
	t.Run("units", func(t *testing.T) { killEverywhere(newOrdeal(t, "3.5", allUnits), "after do") })
}

// journaled are the moments of a step that leave different states behind: in the journal, in the store, on
// the machine.
var journaled = []string{"after local begin", "before do", "after do", "after local done", "after board done"}

// pointsAt returns these moments of all steps.
func (tr *trial) pointsAt(moments []string) (all []string) {
	for _, s := range tr.Steps {
		for _, moment := range moments {
			all = append(all, moment+" "+s.Name)
		}
	}
	return all
}

// killAt completes the plan. It kills the command at each of the points, and repeats it. One command stays
// away for absence, just when the leader needs its help to hand over.
func (tr *trial) killAt(points []string, absence time.Duration) {
	kills, beforeLeader := 0, tr.Steps[slices.IndexFunc(tr.Steps, restartsMember)+1].Name
	tr.onPoint = func(p point) {
		if !slices.Contains(points, p.String()) {
			return
		}
		tr.killCommand(p.machine)
		tr.logf("killed %v", p)
		kills++
		done, delay := p.moment == "after board done", time.Duration(0)
		if done && restartsMember(p.step) && p.step.Name == beforeLeader {
			delay = absence
		}
		if done && p.step.Action == rollout.ActionVerify && p.machine == 0 {
			tr.lines[0] += " " + tr.ID // if the plan is done, the same command would propose the next one
		}
		tr.postAfter(delay, func() { tr.startCommand(p.machine) })
	}
	tr.complete()
	if kills != len(points) {
		tr.t.Errorf("reached %d of the points %q", kills, points)
	}
	tr.wantNoFailure(fmt.Sprintf("%s: %d steps, %d kills", tr.Kind, len(tr.Steps), kills))
}

// TestKilledInRestarts kills each step that restarts a member three times, at random moments.
func TestKilledInRestarts(t *testing.T) {
	lab.Soak(t)
	o := newOrdeal(t, "3.6", assorted)
	for _, kind := range []string{rollout.Enable, rollout.RotateCA} {
		tr, tries, kills := o.openTrial(kind, ""), map[string]int{}, 0
		tr.onPoint = func(p point) {
			if p.moment != "before do" || !restartsMember(p.step) || tries[p.step.Name] == 3 {
				return
			}
			// Most happens at the beginning, and each such step takes more than 3 s.
			within := []time.Duration{time.Second / 3, time.Second, 3 * time.Second}[tries[p.step.Name]]
			delay := time.Duration(o.random.Int64N(int64(within)))
			tries[p.step.Name]++
			tr.postAfter(delay, func() {
				tr.logf("killing %s after %v", p.step.Name, delay)
				tr.killCommand(p.machine)
				kills++
				tr.startCommand(p.machine)
			})
		}
		tr.onRepeat = tr.onPoint
		tr.complete()
		o.wantNoFailure(fmt.Sprintf("%s: %d kills", kind, kills))
	}
}
