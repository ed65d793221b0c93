package membercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

type addOptions struct {
	changeOptions
	voter bool
}

func addCommand(kit KitRestorer) *command.Spec {
	o := new(addOptions)
	o.kit = kit
	return &command.Spec{
		Name: "add", Args: "NAME PEER_URL",
		Summary: "add a member as a learner, and promote it once it has caught up",
		Help: `On the new machine, this command does everything, and needs no store. Elsewhere, it prints a
command for the new machine and waits for it. After an interruption, the same command resumes.`,
		Details: `Nothing is changed before the machine has been checked and a verified backup was taken. A
learner that makes no progress is removed again. Ctrl-C on another machine than the new one rolls the
addition back, unless the new member has started. An empty machine is offered its node kit first.`,
		Examples: []string{"steward member add m4 https://10.0.0.4:2380 --endpoints https://m1:2379"},
		Flags: o.flags(append(o.kind.flags(),
			command.Bool(&o.voter, "voter", "add a voter at once: it counts for the quorum before it has any data"),
			o.noWaitFlag())...),
		Uses:    changeGroups | command.Opening,
		Infer:   true,
		Changes: command.ChangesSystem, Preserves: true,
		Run: func(ctx context.Context, s *command.Session) error {
			return o.addMember(ctx, s, s.Arg(0), s.Arg(1))
		},
	}
}

// Add is `steward member add` without flags of its own, for a restore that grows its cluster.
func Add(ctx context.Context, s *command.Session, name, peerURL string) error {
	return new(addOptions).addMember(ctx, s, name, peerURL)
}

func (o *addOptions) addMember(ctx context.Context, s *command.Session, name, peerURL string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindAdd, op: host.Add, member: name, peerURL: peerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Add(membership.Newcomer{Name: name, PeerURL: peerURL, Voter: o.voter})
		},
		goal: goal{member: name, text: "is a voter at that URL already", holds: func(m membership.Member) bool {
			return m.Name == name && !m.Learner && address.In(m.PeerURLs, peerURL)
		}},
		matches: func(b membership.Basis) bool {
			return b.Adds != nil && b.Adds.Name == name && address.Same(b.Adds.PeerURL, peerURL) &&
				b.Adds.Voter == o.voter
		},
	})
}

// JoinHint returns the one command with which a machine adds itself to a restored cluster. It renames the
// data of the old cluster, if the machine has any.
func JoinHint(name, peerURL string, endpoints []string) hint.Text {
	return hint.F("{steward member add %s %s --set-aside --endpoints %s}", name, peerURL,
		strings.Join(endpoints, ",")).Elsewhere()
}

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
