package health

import (
	"cmp"
	"fmt"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

// planStall is how long a plan may go without a change of its state.
const planStall = 15 * time.Minute

// judgePlan measures up to the reading of the store, since the plan may have advanced after it.
func (b backupJudge) judgePlan() {
	p := b.Upkeep.Plan
	if p == nil || p.Phase == "" {
		return
	}
	severity, f := Info, draft{
		Text: "plan " + p.ID + " is unfinished", Evidence: fmt.Sprintf("%s (%s)", p.Title, p.Phase),
		Next: hint.F("{steward plan status %s}", p.ID),
	}
	idle := b.Read.Sub(cmp.Or(p.Changed, p.Made))
	if idle >= planStall {
		severity = Warning
		f.Text += ", and has made no progress for " + span(idle)
	}
	isRestore := p.Kind == "restore" && b.pods() == nil // only masters run one
	if isRestore && p.Phase == plan.Open {
		f.Next = hint.F("%s; if nobody is running it, to finish it: {steward recover}", f.Next)
	}
	if isRestore && !p.RollbackOver {
		f.Next = hint.F("%s; to give it up, on each of its masters: {steward restore rollback}", f.Next)
	}
	b.add(severity, "plan-open", 0, f)
}
