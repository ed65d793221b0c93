package restores

import (
	"context"
	"slices"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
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

// Continue executes or resumes this master's part of a restore. It returns nil if that is not finished by this
// call, or without the store.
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
func (o *ContinueOptions) confirmLate(ctx context.Context, s *session.Session, p planner.Part, own string) error {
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
