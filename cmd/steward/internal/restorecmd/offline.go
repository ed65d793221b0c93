package restorecmd

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

func offlineFlag(v *bool) *command.Flag {
	return command.Bool(v, "offline", "do without the store, which has failed since the plan began")
}

// adviseOffline adds to a failure of the store how a restore continues without it.
func adviseOffline(s *command.Session, d direction, err error) error {
	for _, kind := range []error{
		store.Unreachable, store.Unavailable, store.NoBucket, store.NoSpace,
		plan.ErrLockLost,
	} {
		if !errors.Is(err, kind) {
			continue
		}
		if _, _, none := nodeOf(s).Kept(s.Arg(0)); none == nil {
			return fail.Hint(err, hint.F("when the store is back: %s; without it, on every master: {%s --offline}",
				onThisMaster(s, d.command), onAnyMaster(s, d.command)))
		}
	}
	return err
}

// hintOffline makes the commands in the hint of a step work without the store. run is the one that resumes.
func hintOffline(s *command.Session, p *plan.Plan, run hint.Text, err error) error {
	return fail.Hint(err, redirect(fail.AdviceOf(err), p.ID, func(d direction, _ bool) hint.Text {
		if d.goal == plan.Done {
			return hint.F("{%s --offline}", run)
		}
		return hint.F("{%s --offline}", onAnyMaster(s, d.command))
	}))
}

// joinOffline is joinRestore from this machine's own copy of the plan.
// If the store answers after all, the plan must allow the command there.
func joinOffline(ctx context.Context, s *command.Session, d direction, question string) (
	j planner.Part, party string, err error,
) {
	n := nodeOf(s)
	if j, party, err = n.Kept(s.Arg(0)); err != nil {
		return j, "", err
	}
	if phase, known := n.StoredPhase(ctx, j.Plan.ID); known && phase != plan.Open && phase != d.settled {
		return j, "", fail.Refused(
			fmt.Errorf("the store answers, and plan %s is %s there", j.Plan.ID, plancmd.PhaseText(phase)),
			onThisMaster(s, d.command))
	}
	if j.Runner.Actions, err = n.OfflineActions(); err != nil {
		return j, "", err
	}
	if d.goal == plan.Done {
		n.WarnOfUnbuilt(j, party)
	}
	s.Note("plan %s, made at %s: %s", j.Plan.ID, term.Time(j.Plan.Made), j.Plan.Title)
	s.Caution("the masters cannot tell each other what you decide: type the same command on all of them")
	return j, party, s.Confirm(ctx, question)
}

func (o *runOptions) runOffline(ctx context.Context, s *command.Session) error {
	j, party, err := joinOffline(ctx, s, forward, "Finish the restore without the store?")
	if err != nil {
		return err
	}
	if err := o.confirmLate(ctx, s, j, party); err != nil {
		return err
	}
	again := hint.F("{%s %s}", onAnyMaster(s, forward.command), s.Repeat(&o.late, &o.fresh.cluster.Gone))
	left, err := j.Runner.Local().Run(ctx, j.Plan, party, o.late)
	if err != nil {
		return hintOffline(s, j.Plan, again, err)
	}
	if left != nil && left.Action != cluster.Backup {
		return fail.Refused(fmt.Errorf("this master has no data yet: step %s needs the store", left.Name),
			hint.F("when the store is back: %s; to give up, on every master: {%s --offline}",
				onThisMaster(s, forward.command), onAnyMaster(s, backward.command)))
	}
	if err := planner.ForgetKeys(ctx, j.Runner, j.Plan, false); err != nil {
		return err
	}
	b, err := cluster.BasisOf(j.Plan)
	if err != nil {
		return err
	}
	s.Note("this master is restored, but the cluster has NO BACKUP yet")
	f := finishedRestore{Session: s, options: &o.fresh.kind.reconcile, basis: b}
	if err := f.showChecklist(ctx, &plan.Status{}, false); err != nil {
		return err
	}
	return answerOffline(s, j.Plan.ID, party, again)
}

func (o *rollbackOptions) runOffline(ctx context.Context, s *command.Session) error {
	if s.Given(&o.lost.Parties, &o.lost.Reason) {
		return s.Usage("--offline waits for no lost machine: it takes neither --without nor --force")
	}
	j, party, err := joinOffline(ctx, s, backward, "Roll the restore back without the store?")
	if err != nil {
		return err
	}
	if err := j.Runner.Local().Rollback(ctx, j.Plan, party); err != nil {
		return hintOffline(s, j.Plan, onAnyMaster(s, forward.command), err)
	}
	if err := planner.ForgetKeys(ctx, j.Runner, j.Plan, false); err != nil {
		return err
	}
	s.Note("this master has its old state back")
	return answerOffline(s, j.Plan.ID, party, onAnyMaster(s, backward.command))
}

// answerOffline says how the plan is ended in the store.
func answerOffline(s *command.Session, id, party string, next hint.Text) error {
	return s.Answer(map[string]string{"id": id, "party": party, "next": next.String()}, func(p *term.Page) {
		p.Line("When the store is back, end the plan on every master: %s", next)
	})
}
