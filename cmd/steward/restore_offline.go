package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/planstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

func offlineFlag() cli.Flag {
	return command.BoolFlag("offline", "do without the store, which has failed since the plan began")
}

// offlineAge is how old a plan can be that --offline finds by itself. It may have been closed elsewhere.
const offlineAge = 24 * time.Hour

// keptRestore returns the plan that this machine has joined last, with the last state that it has seen, and
// without a store. It must be a restore in which this machine has something left to do.
func keptRestore(s *command.Session) (j *joined, party string, err error) {
	j = &joined{plans: &plans{Session: s}}
	if j.runner, err = planstore.Offline(s.StateDir(), s.Note); err != nil {
		return nil, "", err
	}
	none := fail.New(fail.Wanting, errors.New("no restore is in progress on this machine"),
		"when the store is back: "+restoreCommand(s.Call, "status"))
	if j.plan, err = j.runner.Local().Kept(); err != nil || j.plan == nil || j.plan.Kind != cluster.Kind {
		return nil, "", cmp.Or(err, none)
	}
	if party, err = j.memberHere(); err != nil {
		return nil, "", err
	}
	if j.state, err = j.runner.Local().LastState(j.plan); err != nil {
		return nil, "", err
	}
	steps := j.plan.Of(party)
	switch {
	case j.state.Phase == plan.Abandoned, j.hasMark(steps[0].Name, plan.Undone),
		j.hasMark(steps[len(steps)-1].Name, plan.DoneOK):
		err = none
	case s.NArg() > 0 && s.Args().First() != j.plan.ID:
		err = s.Usage("--offline is only for the newest plan of this machine, %s", j.plan.ID)
	case s.NArg() == 0 && time.Since(j.plan.Made) > offlineAge:
		err = fail.Refused(fmt.Errorf("this machine's last restore is of %s", term.Time(j.plan.Made)),
			"if it is still in progress, add its ID to the command: "+j.plan.ID)
	}
	return j, party, err
}

func (j *joined) hasMark(step string, mark plan.Mark) bool {
	return j.state.Steps[step] != nil && j.state.Steps[step].Mark == mark
}

// withLate returns a command of the restore with the masters that this one does without.
func withLate(s *command.Session, verb string) string {
	typed := restoreCommand(s.Call, verb)
	if verb == "run" && s.Command.Name == verb {
		typed = strings.Join(append([]string{typed}, command.RepeatArgs(s, "without", "gone")...), " ")
	}
	return typed
}

// hintOffline makes the commands in the hint of a step work without the store.
func hintOffline(j *joined, err error) error {
	run, back := withLate(j.Session, "run")+" --offline", restoreCommand(j.Call, "rollback")+" --offline"
	return hintCommands(err, j.plan, run, back)
}

// hintCommands replaces the commands in a hint that resume a restore, or roll it back. Steps do not know the
// flags that these need. Commands that have them stay unchanged.
func hintCommands(err error, p *plan.Plan, run, back string) error {
	pairs := []string{run, run, back, back, "steward restore run", run, "steward restore rollback", back}
	for _, party := range slices.Backward(slices.Sorted(slices.Values(p.Parties()))) { // m10 before m1
		of := fmt.Sprintf(" %s --party %s", p.ID, party)
		pairs = append(pairs, "steward plan run"+of, run, "steward plan rollback"+of, back)
	}
	pairs = append(pairs, "steward plan rollback "+p.ID, back)
	return fail.Hint(err, strings.NewReplacer(pairs...).Replace(fail.HintOf(err)))
}

// adviseOffline adds to a failure of the store how a restore continues without it.
func adviseOffline(s *command.Session, verb string, err error) error {
	for _, kind := range []error{
		store.Unreachable, store.Unavailable, store.NoBucket, store.NoSpace,
		plan.ErrLockLost,
	} {
		if !errors.Is(err, kind) {
			continue
		}
		if _, _, none := keptRestore(s); none == nil {
			command := restoreCommand(s.Call, verb)
			return fail.Hint(err, fmt.Sprintf("when the store is back: %s; without it, on every master: "+
				"%[1]s --offline", command))
		}
	}
	return err
}

// storeTimeout bounds the question whether the store answers after all.
const storeTimeout = 5 * time.Second

// joinOffline is joinRestore from this machine's own copy of the plan.
// If the store answers after all, the plan must allow the command there.
func joinOffline(ctx context.Context, s *command.Session, verb, question string) (j *joined, party string,
	err error,
) {
	if j, party, err = keptRestore(s); err != nil {
		return nil, "", err
	}
	ask, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if all, err := openPlans(ask, s); err == nil {
		st, err := all.store.Status(ask, j.plan.ID)
		also := map[string]plan.Phase{"run": plan.Done, "rollback": plan.RollingBack}[verb]
		if err == nil && st.Authenticated && st.Phase != plan.Open && st.Phase != also {
			return nil, "", fail.Refused(fmt.Errorf("the store answers, and plan %s is %s there", st.ID,
				phaseText(st.Phase)), restoreCommand(s.Call, verb))
		}
	}
	site, err := offlineSite(s)
	if err != nil {
		return nil, "", err
	}
	j.runner.Actions = site.Actions()
	for _, step := range j.plan.Steps {
		if verb == "run" && step.Action == cluster.Rebuild && step.Party != party &&
			!j.hasMark(step.Name, plan.DoneOK) {
			s.Note("warning: %s may have no data yet: continue only if it has finished %s", step.Party,
				step.Name)
		}
	}
	s.Note("plan %s, made at %s: %s", j.plan.ID, term.Time(j.plan.Made), j.plan.Title)
	s.Note("the masters cannot tell each other what you decide: type the same command on all of them")
	return j, party, s.Confirm(ctx, question)
}

func runOffline(ctx context.Context, s *command.Session) error {
	j, party, err := joinOffline(ctx, s, "run", "Finish the restore without the store?")
	if err != nil {
		return err
	}
	late := s.Words("without")
	if err := j.confirmLate(ctx, party, late); err != nil {
		return err
	}
	left, err := j.runner.Local().Run(ctx, j.plan, party, late)
	if err != nil {
		return hintOffline(j, err)
	}
	if left != nil && left.Action != cluster.Backup {
		return fail.Refused(fmt.Errorf("this master has no data yet: step %s needs the store", left.Name),
			fmt.Sprintf("when the store is back: %s; to give up, on every master: %s --offline",
				restoreCommand(s.Call, "run"), restoreCommand(s.Call, "rollback")))
	}
	if err := forgetKeys(ctx, j.runner, j.plan, false); err != nil {
		return err
	}
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return err
	}
	s.Note("this master is restored, but the cluster has NO BACKUP yet")
	f := finishedRestore{Session: s, basis: b}
	if err := f.showChecklist(ctx, &plan.Status{}, false); err != nil {
		return err
	}
	return answerOffline(j, party, "run")
}

func rollbackOffline(ctx context.Context, s *command.Session) error {
	if s.IsSet("without") || s.IsSet("force") {
		return s.Usage("--offline waits for no lost machine: it takes neither --without nor --force")
	}
	j, party, err := joinOffline(ctx, s, "rollback", "Roll the restore back without the store?")
	if err != nil {
		return err
	}
	if err := j.runner.Local().Rollback(ctx, j.plan, party); err != nil {
		return hintOffline(j, err)
	}
	if err := forgetKeys(ctx, j.runner, j.plan, false); err != nil {
		return err
	}
	s.Note("this master has its old state back")
	return answerOffline(j, party, "rollback")
}

// answerOffline says how the plan is ended in the store.
func answerOffline(j *joined, party, verb string) error {
	next := withLate(j.Session, verb)
	return j.Answer(map[string]string{"id": j.plan.ID, "party": party, "next": next}, func(p *term.Page) {
		p.Line("When the store is back, end the plan on every master: %s", next)
	})
}
