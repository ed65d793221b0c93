package members

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

// Add adds a member, or resumes its addition.
func Add(ctx context.Context, s *session.Session, o Options, n membership.Newcomer) error {
	name, peerURL := n.Name, n.PeerURL
	return o.changeMembers(ctx, s, request{
		kind: membership.KindAdd, op: host.Add, member: name, peerURL: peerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Add(n)
		},
		goal: goal{member: name, text: "is a voter at that URL already", holds: func(m membership.Member) bool {
			return m.Name == name && !m.Learner && address.In(m.PeerURLs, peerURL)
		}},
		matches: func(b membership.Basis) bool {
			return b.Adds != nil && b.Adds.Name == name && address.Same(b.Adds.PeerURL, peerURL) &&
				b.Adds.Voter == n.Voter
		},
	})
}

// Join makes this machine the member that a plan adds.
func Join(ctx context.Context, s *session.Session, id string, join plans.JoinOptions, k Kind) error {
	j, err := plans.Join(ctx, s, id, join, k)
	if err != nil {
		return err
	}
	p := j.Plan
	if p.Kind != membership.KindAdd && p.Kind != membership.KindReplace {
		return fail.New(fail.Usage, fmt.Errorf("plan %s adds no member: it is to %s", p.ID, p.Title),
			hint.F("{steward plan list}"))
	}
	b, err := membership.BasisOf(*p)
	if err != nil {
		return err
	}
	if b.Adds == nil {
		return fail.New(fail.Usage, fmt.Errorf("plan %s names no new member", p.ID), "make a new plan")
	}
	// This machine must not claim another one's party.
	if err := address.CheckHere(b.Adds.PeerURL); err != nil {
		return err
	}
	if err := restoreIfEmpty(ctx, j, k, b); err != nil {
		return err
	}
	if err := k.Run(ctx, j, b.Adds.Name); err != nil {
		return offerRollback(ctx, j, b.Adds.Name, err)
	}
	s.Note("the operator's machine promotes it once it has caught up: %s",
		hint.F("{steward plan status %s}", p.ID))
	return finishMachine(ctx, s, b, Options{IsRepair: s.IsStep()})
}

// offerRollback offers to undo this machine's part if the plan is being rolled back elsewhere. --yes was not
// meant for that question.
func offerRollback(ctx context.Context, j *plans.Joined, party string, cause error) error {
	if ctx.Err() != nil || !change.RollsBack(ctx, j.Runner, j.Plan, party) {
		return cause
	}
	typed := hint.F("{steward plan rollback %s --party %s}", j.Plan.ID, party)
	if !j.Interactive() {
		return fail.Hint(cause, typed)
	}
	j.Note("%v", cause)
	ok, err := session.Typed(ctx, j.Session, func() (bool, error) {
		return term.Confirm(j.Stdin, j.Stderr,
			"The plan is being rolled back. Undo the changes to this machine?")
	})
	if err != nil || !ok {
		return fail.Hint(errors.Join(cause, err), typed)
	}
	if _, err := j.Runner.Rollback(ctx, j.Plan, party); err != nil {
		return err
	}
	return fail.Hint(cause, "the changes to this machine were undone")
}

// Promote makes a learner a voter once it has caught up.
func Promote(ctx context.Context, s *session.Session, o Options, who string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindPromote, op: host.Other,
		draft: func(from membership.Origin) (plan.Plan, error) { return from.Promote(who) },
		goal: goal{member: who, text: "is a voter already", holds: func(m membership.Member) bool {
			return !m.Learner
		}},
		matches: func(b membership.Basis) bool { return means(b, who, b.Promotes) },
	})
}
