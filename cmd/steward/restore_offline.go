package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/planstore"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

func offlineFlag() cli.Flag {
	return boolFlag("offline", "do without the store, which has failed since the plan began")
}

// keptRestore returns the plan that this machine has joined last, which must be a restore, and a runner
// without a store.
func keptRestore(s *session) (*plan.Runner, *plan.Plan, error) {
	r, err := planstore.Offline(s.stateDir(), s.note)
	if err != nil {
		return nil, nil, err
	}
	p, err := r.Local().Kept()
	switch {
	case err != nil:
	case p == nil || p.Kind != cluster.Kind:
		err = fail.New(fail.Wanting, errors.New("no restore is in progress on this machine"),
			"a restore needs the store until its data are rebuilt: "+s.restoreCommand("run"))
	case s.NArg() > 0 && s.Args().First() != p.ID:
		err = s.usage("--offline is only for the newest plan of this machine, %s", p.ID)
	}
	return r, p, err
}

// adviseOffline adds to a failure of the store how a restore continues without it.
func adviseOffline(s *session, verb string, err error) error {
	for _, kind := range []error{
		store.Unreachable, store.Unavailable, store.NoBucket, store.NoSpace,
		plan.ErrLockLost,
	} {
		if !errors.Is(err, kind) {
			continue
		}
		if _, _, none := keptRestore(s); none == nil {
			command := s.restoreCommand(verb)
			return fail.Hint(err, fmt.Sprintf("when the store is back: %s; without it, on every master: "+
				"%[1]s --offline", command))
		}
	}
	return err
}

// storeTimeout bounds the question whether the store answers after all.
const storeTimeout = 5 * time.Second

// joinOffline is joinRestore from this machine's own copy of the plan. The result has no store and no state.
// If the store answers after all, the plan must still be open there.
func joinOffline(ctx context.Context, s *session, verb, question string) (j *joined, party string,
	err error,
) {
	j = &joined{plans: &plans{session: s}}
	if j.runner, j.plan, err = keptRestore(s); err != nil {
		return nil, "", err
	}
	ask, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if all, err := s.openPlans(ask); err == nil {
		st, err := all.store.Status(ask, j.plan.ID)
		if err == nil && st.Authenticated && st.Phase != plan.Open {
			return nil, "", fail.Refused(fmt.Errorf("the store answers, and plan %s is %s there", st.ID,
				phaseText(st.Phase)), s.restoreCommand(verb))
		}
	}
	site, err := offlineSite(s)
	if err != nil {
		return nil, "", err
	}
	j.runner.Actions = site.Actions()
	if party, err = j.memberHere(); err != nil {
		return nil, "", err
	}
	s.note("plan %s, made at %s: %s", j.plan.ID, term.Time(j.plan.Made), j.plan.Title)
	s.note("the masters cannot tell each other what you decide: type the same command on all of them")
	return j, party, s.confirm(ctx, question)
}

func runOffline(ctx context.Context, s *session) error {
	j, party, err := joinOffline(ctx, s, "run", "Finish the restore without the store?")
	if err != nil {
		return err
	}
	late := s.words("without")
	if err := j.confirmLate(ctx, party, late); err != nil {
		return err
	}
	left, err := j.runner.Local().Run(ctx, j.plan, party, late)
	if err != nil {
		return err
	}
	if left != nil && left.Action != cluster.Backup {
		return fail.Refused(fmt.Errorf("this master has no data yet: step %s needs the store", left.Name),
			fmt.Sprintf("when the store is back: %s; to give up, on every master: %s --offline",
				s.restoreCommand("run"), s.restoreCommand("rollback")))
	}
	if err := forgetKeys(ctx, j.runner, j.plan, false); err != nil {
		return err
	}
	s.note("this master is restored, but the cluster has NO BACKUP yet")
	if err := s.preview(func(page *term.Page) { checklist(page, s.call, &plan.Status{}) }); err != nil {
		return err
	}
	return answerOffline(j, party, "run")
}

func rollbackOffline(ctx context.Context, s *session) error {
	if s.IsSet("without") || s.IsSet("force") {
		return s.usage("--offline waits for no lost machine: it takes neither --without nor --force")
	}
	j, party, err := joinOffline(ctx, s, "rollback", "Roll the restore back without the store?")
	if err != nil {
		return err
	}
	if err := j.runner.Local().Rollback(ctx, j.plan, party); err != nil {
		return err
	}
	if err := forgetKeys(ctx, j.runner, j.plan, false); err != nil {
		return err
	}
	s.note("this master has its old state back")
	return answerOffline(j, party, "rollback")
}

// answerOffline says how the plan is ended in the store.
func answerOffline(j *joined, party, verb string) error {
	next := j.restoreCommand(verb)
	return j.answer(map[string]string{"id": j.plan.ID, "party": party, "next": next}, func(p *term.Page) {
		p.Line("When the store is back, end the plan on every master: %s", next)
	})
}
