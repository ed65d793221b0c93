package tlsway

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/pki/rollout"
)

// TestRolledBack rolls each plan back from each of its phases, with a new plan every time.
func TestRolledBack(t *testing.T) {
	lab.Soak(t)
	t.Run("enable", func(t *testing.T) {
		o := newOrdeal(t, "3.6", assorted).withDaemon()
		o.openTrial(rollout.Enable, safeFlags).rollBackFrom(rollout.ActionAwaitClients)
		o.rollBackFromAll(rollout.Enable)
	})
	for name, kind := range map[string]string{"leaf": rollout.RotateLeaf, "ca": rollout.RotateCA} {
		t.Run(name, func(t *testing.T) {
			o := newOrdeal(t, "3.6", assorted)
			o.openTrial(rollout.Enable, "").refuseRollback()
			o.rollBackFromAll(kind)
		})
	}
}

func (o *ordeal) rollBackFromAll(kind string) {
	for i := 0; ; i++ {
		tr := o.openTrial(kind, "")
		left := tr.phases()[i:]
		if tr.rollBackFrom(left[0]); len(left) == 1 || left[1] == rollout.ActionRequire {
			return
		}
	}
}

// rollBackFrom kills a command after a random step of a phase, and rolls back there. The others must follow.
func (tr *trial) rollBackFrom(phase string) {
	before, step, operator := tr.snapshot(), tr.someStep(phase), -1
	tr.onPoint = func(p point) {
		if p.String() == "after do "+step {
			operator = p.machine
			tr.killCommand(operator)
			tr.lines[operator] = "steward plan rollback --confirm rollback " + tr.ID
			tr.startCommand(operator)
		}
	}
	tr.onExit = func(machine int, code fail.Code, text string) bool {
		followed := machine != operator && code != fail.OK && strings.Contains(text, "rolled back")
		return followed || tr.wantSuccess(machine, code, text)
	}
	tr.await(plan.RolledBack)
	if tr.Kind == rollout.Enable {
		tr.wantServed(plaintext, oldOnly)
	} else {
		tr.wantServed(oldOnly, newToOld)
	}
	if diff := cmp.Diff(before, tr.snapshot()); diff != "" {
		tr.t.Errorf("after the rollback from %s (-before +after):\n%s", step, diff)
	}
	tr.wantNoFailure(tr.Kind + " rolled back from " + step)
}

// refuseRollback completes `tls enable`, and tries a rollback each time that a member has dropped plaintext.
func (tr *trial) refuseRollback() {
	tr.onPoint = func(p point) {
		if p.moment != "after local done" || p.step.Action != rollout.ActionRequire {
			return
		}
		before := tr.snapshot()
		tr.killCommand(p.machine)
		r := tr.net.Machines[p.machine].Run(tr.t.Context(), "steward", "plan", "rollback", tr.ID, "--yes")
		if fail.Code(r.Code) != fail.Unsafe || !strings.Contains(r.Stderr, rollout.ActionRequire) {
			tr.t.Fatalf("the rollback %v was not refused: %v", p, r)
		}
		tr.logf("%s", r.Stderr)
		if diff := cmp.Diff(before, tr.snapshot()); diff != "" {
			tr.t.Errorf("after the refused rollback (-before +after):\n%s", diff)
		}
		tr.startCommand(p.machine)
	}
	tr.complete()
	tr.wantNoFailure(tr.Kind + " refused a rollback")
}
