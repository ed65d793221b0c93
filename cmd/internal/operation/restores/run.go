package restores

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// ContinueOptions say how this master takes part in an open restore.
type ContinueOptions struct {
	Kind
	// ID is "" for the restore that is in progress.
	ID   string
	Join plans.JoinOptions
	// Late are masters that are down, and can join later. Gone are those of them that are off for certain.
	Late, Gone []string
	// IsOffline does without the store, which has failed since the plan began.
	IsOffline bool
	// Check is named by the checklist of such a run.
	Check KubeCheck
}

// Continue executes or resumes this master's part of a restore. It returns nil if that is not finished by
// this call, or without the store.
func Continue(ctx context.Context, s *session.Session, o ContinueOptions) (*Finished, error) {
	run := o.run
	if o.IsOffline {
		run = o.runOffline
	}
	err := run(ctx, s)
	return o.Finished, err
}

func (o *ContinueOptions) run(ctx context.Context, s *session.Session) error {
	session.BoundMemory()
	k := &o.Kind
	j, party, err := k.joinRestore(ctx, s, o.ID, o.Join, forward)
	if err != nil {
		return answerIfRestored(ctx, s, o.ID, adviseOffline(s, o.ID, forward, err))
	}
	if err := nodeWithKit(s, k.Kit).CheckJoinable(j.Plan, party); err != nil {
		return err
	}
	if len(o.Late) > 0 {
		part := planner.Part{Plan: j.Plan, State: j.State, Runner: j.Runner}
		if err := o.confirmLate(ctx, s, part, party); err != nil {
			return err
		}
		if err := j.Runner.ContinueWithout(ctx, j.Plan, o.Late); err != nil {
			return err
		}
		if j.Runner.Local().Running(j.Plan, party) {
			s.Note("the command that is already running here continues")
			return j.ShowStatus(ctx, j.Plan.ID)
		}
	}
	if err := k.confirmPart(ctx, j, party); err != nil {
		return err
	}
	if k.Recovery != nil && party == j.Plan.Parties()[0] {
		err = k.inviteOthers(s, j.Runner, j.Plan)
	}
	if err != nil {
		return err
	}
	return k.runPart(ctx, j.Plans, j.Runner, j.Plan, party)
}

// confirmLate checks the masters that --without names, and asks whether they are down.
func (o *ContinueOptions) confirmLate(ctx context.Context, s *session.Session, p planner.Part, own string,
) error {
	if len(o.Late) == 0 {
		return nil
	}
	if slices.Contains(o.Late, own) {
		return s.Usage("--without %s names this master: type it on another one", own)
	}
	if err := (&plans.Joined{Plan: p.Plan}).CheckParties(o.Late); err != nil {
		return err
	}
	return NodeOf(s).ConfirmLate(ctx, p, o.Late, o.Gone)
}

// answerIfRestored turns "no restore is in progress" into success while the cluster of the last one works.
// In a new outage, that restore is no answer.
func answerIfRestored(ctx context.Context, s *session.Session, id string, refusal error) error {
	if fail.ExitCode(refusal) != fail.Wanting || id != "" {
		return refusal
	}
	all, err := plans.Find(ctx, s)
	if err != nil {
		return refusal
	}
	p := all.LastDone(ctx, cluster.Kind)
	if p == nil {
		return refusal
	}
	b, err := cluster.BasisOf(p)
	if err != nil || !servesRestore(ctx, s, b) {
		return refusal
	}
	s.Note("for another restore, type this on one master first: %s", hint.F("{steward restore plan}"))
	return plans.AnswerReached(s, "the restore that was planned "+term.Time(p.Made)+" is done")
}

func servesRestore(ctx context.Context, s *session.Session, b cluster.Basis) bool {
	access, err := s.Access()
	if err != nil {
		return false
	}
	v, err := probe.Look(ctx, access, probe.Options{})
	return err == nil && v.Agreed().Quorum && v.Agreed().ClusterID == uint64(b.ClusterID)
}

// RollbackOptions say how this master undoes its part of a restore.
type RollbackOptions struct {
	// ID and IsOffline are those of [ContinueOptions].
	ID        string
	IsOffline bool
	Join      plans.JoinOptions
	Lost      plans.Lost
}

// Rollback brings this master's old data, configuration and processes back.
func Rollback(ctx context.Context, s *session.Session, o RollbackOptions) error {
	if o.IsOffline {
		return o.runOffline(ctx, s)
	}
	j, party, err := new(Kind).joinRestore(ctx, s, o.ID, o.Join, backward)
	if err == nil {
		err = j.CheckLost(o.Lost)
	}
	if err == nil {
		err = j.Rollback(ctx, party, o.Lost)
	}
	return adviseOffline(s, o.ID, backward, err)
}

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

// A direction is one of the two ways out of a restore that is in progress.
type direction struct {
	command hint.Text
	goal    plan.Phase
	// settled is the phase in which other masters may have left the plan while this one has work to do.
	settled plan.Phase
}

var (
	forward  = direction{hint.F("{steward restore run}"), plan.Done, plan.Done}
	backward = direction{hint.F("{steward restore rollback}"), plan.RolledBack, plan.RollingBack}
)

// onAnyMaster completes a command of the restore with what is the same on all masters.
func onAnyMaster(s *session.Session, next hint.Text) hint.Text {
	args := s.StoreArgs()
	if findsLocal(s) {
		args = s.Retype(session.Cluster.Flag)
	}
	return hint.F("{%s %s %s}", next, args, s.Retype(session.Etcd.Flag)).Elsewhere()
}

// findsLocal reports whether the commands of a restore find its store without a flag.
func findsLocal(s *session.Session) bool { return isLocal(s) && s.Config.Path() == "" }

// onThisMaster also adds how this machine reaches etcd. It adds neither identities nor pins: the plan has
// them, and the identity's file may be gone.
func onThisMaster(s *session.Session, next hint.Text) hint.Text {
	access := s.Retype(session.Endpoints.Flag, session.CACert.Flag, session.Cert.Flag, session.Key.Flag)
	if isLocal(s) {
		access = append(access, s.Retype("state-dir")...)
	}
	if !strings.Contains(s.Value(session.User), ":") { // a password
		access = append(access, s.Retype(session.User.Flag, session.PasswordFile.Flag)...)
	}
	return hint.F("{%s %s}", onAnyMaster(s, next), access)
}

// redirect replaces the commands in advice that resume a plan or roll it back, since steps do not know the
// flags that these need. Commands that have such flags stay unchanged.
func redirect(advice hint.Text, id string, to func(d direction, elsewhere bool) hint.Text) hint.Text {
	return advice.Map(func(c hint.Command) hint.Command {
		words := c.Words
		if i := slices.Index(words, "--party"); i >= 0 {
			words = words[:i]
		}
		is := func(t hint.Text) bool { return slices.Equal(words, t.Commands()[0].Words) }
		switch {
		case is(forward.command), is(hint.F("{steward plan run %s}", id)):
			return to(forward, c.Elsewhere).Commands()[0]
		case is(backward.command), is(hint.F("{steward plan rollback %s}", id)):
			return to(backward, c.Elsewhere).Commands()[0]
		}
		return c
	})
}
