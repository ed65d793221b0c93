package membercmd

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

type joinOptions struct {
	join plancmd.JoinOptions
	kind changeKind
	kit  KitRestorer
}

func joinCommand(kit KitRestorer) *command.Spec {
	o := &joinOptions{kit: kit}
	return &command.Spec{
		Name: "join", Args: "PLAN", Summary: "on the new machine: become the member that a plan adds",
		Help: `Checks this machine and waits until it has been added. Then it configures etcd, starts it and
waits until it serves. After an error, a reboot or Ctrl-C, the same command resumes.`,
		Details: `The checks cover etcd's version, data directory, ports, certificates, clock and disk. etcd is
configured where it reads its settings, and a copy of the old file is kept. An empty machine gets certificates
from the plan or from its node kit. See docs/restore/new-machines.md.`,
		Examples: []string{"steward member join member-add-0123456789abcdef --store s3://backups/prod"},
		Flags:    append(o.join.Flags(), o.kind.flags()...),
		Uses:     command.Reading | command.Etcd | command.Asking | command.State,
		Changes:  command.ChangesSystem,
		Run:      o.run,
	}
}

func (o *joinOptions) run(ctx context.Context, s *command.Session) error {
	j, err := plancmd.Join(ctx, s, s.Arg(0), o.join, o.kind)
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
	if err := o.kit.restoreIfEmpty(ctx, j, o.kind, b); err != nil {
		return err
	}
	if err := o.kind.Run(ctx, j, b.Adds.Name); err != nil {
		return offerRollback(ctx, j, b.Adds.Name, err)
	}
	s.Note("the operator's machine promotes it once it has caught up: %s",
		hint.F("{steward plan status %s}", p.ID))
	return finishMachine(ctx, s, b, "")
}

// offerRollback offers to undo this machine's part if the plan is being rolled back elsewhere. --yes was not
// meant for that question.
func offerRollback(ctx context.Context, j *plancmd.Joined, party string, cause error) error {
	if ctx.Err() != nil || !change.RollsBack(ctx, j.Runner, j.Plan, party) {
		return cause
	}
	typed := hint.F("{steward plan rollback %s --party %s}", j.Plan.ID, party)
	if !j.Interactive() {
		return fail.Hint(cause, typed)
	}
	j.Note("%v", cause)
	ok, err := command.Typed(ctx, j.Call, func() (bool, error) {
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
