package restores

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// adviseOffline adds to a failure of the store how a restore continues without it.
func adviseOffline(s *session.Session, id string, d direction, err error) error {
	for _, kind := range []error{
		store.Unreachable, store.Unavailable, store.NoBucket, store.NoSpace,
		plan.ErrLockLost,
	} {
		if !errors.Is(err, kind) {
			continue
		}
		if _, _, none := NodeOf(s).Kept(id); none == nil {
			return fail.Hint(err, hint.F("when the store is back: %s; without it, on every master: {%s --offline}",
				onThisMaster(s, d.command), onAnyMaster(s, d.command)))
		}
	}
	return err
}

// hintOffline makes the commands in the hint of a step work without the store. run is the one that resumes.
func hintOffline(s *session.Session, p *plan.Plan, run hint.Text, err error) error {
	return fail.Hint(err, redirect(fail.AdviceOf(err), p.ID, func(d direction, _ bool) hint.Text {
		if d.goal == plan.Done {
			return hint.F("{%s --offline}", run)
		}
		return hint.F("{%s --offline}", onAnyMaster(s, d.command))
	}))
}

// joinOffline is joinRestore from this machine's own copy of the plan.
// If the store answers after all, the plan must allow the command there.
func joinOffline(ctx context.Context, s *session.Session, id string, d direction, question string) (
	j planner.Part, party string, err error,
) {
	n := NodeOf(s)
	if j, party, err = n.Kept(id); err != nil {
		return j, "", err
	}
	if phase, known := n.StoredPhase(ctx, j.Plan.ID); known && phase != plan.Open && phase != d.settled {
		return j, "", fail.Refused(
			fmt.Errorf("the store answers, and plan %s is %s there", j.Plan.ID, plans.PhaseText(phase)),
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

func (o *ContinueOptions) runOffline(ctx context.Context, s *session.Session) error {
	j, party, err := joinOffline(ctx, s, o.ID, forward, "Finish the restore without the store?")
	if err != nil {
		return err
	}
	if err := o.confirmLate(ctx, s, j, party); err != nil {
		return err
	}
	again := hint.F("{%s %s}", onAnyMaster(s, forward.command), s.Retype("without", "gone"))
	left, err := j.Runner.Local().Run(ctx, j.Plan, party, o.Late)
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
	f := &Finished{Session: s, basis: b, status: new(plan.Status), options: o.Check}
	if err := f.showChecklist(ctx, false); err != nil {
		return err
	}
	return answerOffline(s, j.Plan.ID, party, again)
}

func (o RollbackOptions) runOffline(ctx context.Context, s *session.Session) error {
	if len(o.Lost.Parties) > 0 || o.Lost.Reason != "" {
		return s.Usage("--offline waits for no lost machine: it takes neither --without nor --force")
	}
	j, party, err := joinOffline(ctx, s, o.ID, backward, "Roll the restore back without the store?")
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
func answerOffline(s *session.Session, id, party string, next hint.Text) error {
	return s.Answer(map[string]string{"id": id, "party": party, "next": next.String()}, func(p *term.Page) {
		p.Line("When the store is back, end the plan on every master: %s", next)
	})
}
