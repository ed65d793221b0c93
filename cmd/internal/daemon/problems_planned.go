package daemon

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

var mPlanRunning = metric("plan_running",
	"1 while a plan makes progress, and two minutes longer; at most for 30 minutes of an outage.")

const (
	planStall   = 15 * time.Minute // without a change of its state, as for the finding plan-open
	planSettles = 2 * time.Minute  // lets the daemons survey the members and record again
	// holdLimit bounds how long plans excuse one outage, by this daemon's clock. Plans are not authenticated,
	// and a writer to the store could keep one young for ever.
	holdLimit = 30 * time.Minute
	// outageGap is how long a cluster must work for the next outage to be another one.
	outageGap = 5 * time.Minute

	planOpen = "plan-open"
	// A restore, and its steps that stop the control plane. Stored plans have these names.
	restoreKind, fenceStep = "restore", "fence"
)

// ofOutage are the kinds of problems that stopping etcd, or replacing its data, can cause.
var ofOutage = []health.Kind{
	health.NoAnswer, health.QuorumLost, health.NoLeader, "read-fails", "leader-differs", "lag", memberDown,
	health.SplitBrain, "cluster-differs", health.ClusterChanged, health.WentBack, health.Divergence,
	health.HistoryBreak, "history-unchecked", "auth-refused", "record-lag", "record-gap", jobFailing,
}

func isOfOutage(p notify.Problem) bool { return slices.Contains(ofOutage, health.Kind(p.Kind)) }

// planStage is what the newest plan means for an outage.
type planStage int

const (
	noPlan planStage = iota // or it has ended
	planRuns
	planSettling
	planFailed
	planStalled
	planOverdue // it has excused an outage for holdLimit
)

// An intent says whether somebody has stopped etcd on purpose. Messages, pings and alerts all follow it.
type intent struct {
	healing bool // of this master's member
	stage   planStage
	plan    *plan.Status // nil if none is known
	idle    time.Duration
}

// plannedOutage is the time during which plans have excused problems.
type plannedOutage struct{ first, last time.Time }

func (c *clusterState) intent(now time.Time) intent {
	in := intent{healing: c.healingReport().isUnderWay(now), plan: c.shown.newestPlan()}
	if in.plan == nil {
		return in
	}
	c.mu.Lock()
	outage := c.outage
	c.mu.Unlock()
	in.idle = now.Sub(cmp.Or(in.plan.Changed, in.plan.Made)).Abs()
	switch isOver := in.plan.Phase.Finished(); {
	case isOver && (in.plan.Phase == plan.Abandoned || in.idle >= planSettles):
	case now.Sub(outage.last) < outageGap && now.Sub(outage.first) >= holdLimit:
		in.stage = planOverdue
	case isOver:
		in.stage = planSettling
	case in.idle >= planStall:
		in.stage = planStalled
	case slices.ContainsFunc(in.plan.Parties, hasFailed):
		in.stage = planFailed
	default:
		in.stage = planRuns
	}
	return in
}

// hasFailed reports whether a plan waits for a party whose command has ended.
func hasFailed(p plan.PartyStatus) bool {
	return !p.Late && slices.ContainsFunc(p.Steps, func(s plan.StepStatus) bool {
		return !s.Optional && (s.Error != "" || !p.Stopped.IsZero())
	})
}

func (in intent) isPlanned() bool { return in.stage == planRuns || in.stage == planSettling }

// excuses reports whether a kind of problem is expected now.
func (in intent) excuses(k health.Kind) bool {
	return (in.healing || in.isPlanned()) && slices.Contains(ofOutage, k)
}

// isStuckRestore reports whether a restore has stopped a control plane, and does not go on. etcd may answer
// then, so that no finding shows the outage.
func (in intent) isStuckRestore() bool {
	if in.stage != planFailed && in.stage != planStalled || in.plan.Kind != restoreKind {
		return false
	}
	return slices.ContainsFunc(in.plan.Parties, func(p plan.PartyStatus) bool {
		return slices.ContainsFunc(p.Steps, func(s plan.StepStatus) bool {
			return strings.HasPrefix(s.Name, fenceStep) && s.Mark != "" && s.Mark != plan.Undone
		})
	})
}

// describe has nothing of the plan that could be a sentence or a link: anyone can have written it.
func (in intent) describe() string {
	who := "an unknown host"
	if trust.ValidateHost(in.plan.MadeBy) == nil {
		who = in.plan.MadeBy
	}
	return fmt.Sprintf("plan %s, which %s has begun, %s", in.plan.ID, who, map[planStage]string{
		noPlan: "is done", planSettling: "is done", planRuns: "is in progress", planFailed: "has failed",
		planStalled: "has stalled", planOverdue: "has not ended this outage in 30 minutes",
	}[in.stage])
}

// applyIntent holds back the problems that are expected. If a plan does not go on, they point to it.
func (c *clusterState) applyIntent(all []notify.Problem, now time.Time) []notify.Problem {
	in := c.intent(now)
	if (in.isPlanned() || in.stage == planOverdue) && slices.ContainsFunc(all, isOfOutage) {
		c.noteOutage(now)
	}
	for i, p := range all {
		all[i].Held = in.excuses(health.Kind(p.Kind))
	}
	if in.plan == nil {
		return all
	}
	isRestore, next := in.plan.Kind == restoreKind, hint.F("{steward plan status %s}", in.plan.ID).String()
	// A forgotten member change is not the cause of today's outage.
	isCause := in.stage >= planFailed && !in.plan.Phase.Finished() && (isRestore || in.idle < holdLimit)
	for i, p := range all {
		switch {
		case p.Kind == planOpen:
			all[i].Next = next
		case isCause && isOfOutage(p):
			all[i].Text, all[i].Next = in.describe()+": "+p.Text, next
		}
	}
	holdsPage := !in.healing && slices.ContainsFunc(all, func(p notify.Problem) bool {
		return p.Held && !p.Warning && p.After == 0
	})
	news := notify.Problem{Kind: notify.PlanRunning, Subject: in.plan.ID, Text: in.describe(), Next: next}
	switch {
	case in.isStuckRestore():
		all = slices.DeleteFunc(all, func(p notify.Problem) bool { return p.Kind == planOpen })
		news.Kind, news.Text = planOpen, news.Text+". Resume it, or roll it back; do not begin another."
	case in.stage == planRuns && (isRestore || holdsPage):
		news.Text += ". An outage is expected. A critical message follows if the plan stalls or fails."
	case isRestore && in.plan.Phase == plan.Done && in.idle < planStall: // it can end between two readings
	default:
		return all
	}
	return append(all, news)
}

func (c *clusterState) noteOutage(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.outage.last) >= outageGap {
		c.outage.first = now
	}
	c.outage.last = now
}
