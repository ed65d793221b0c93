package membercmd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership/upgrade"
)

func upgradeCommand() *command.Spec {
	return &command.Spec{
		Name: "upgrade", Summary: "change etcd's version, one member at a time",
		Commands: []*command.Spec{upgradePlanCommand(), upgradeRunCommand()},
	}
}

type upgradePlanOptions struct {
	to, force string
	noHold    bool
}

func upgradePlanCommand() *command.Spec {
	o := new(upgradePlanOptions)
	return &command.Spec{
		Name: "plan", Summary: "plan an upgrade or a downgrade of etcd",
		Help: `One plan changes the patch, or the minor version by one. For a longer way, the command
names the path. The plan takes a verified backup, then restarts one member at a time, the leader last. This
command only stores the plan, and prints the command for all masters.`,
		Examples: []string{
			"steward member upgrade plan --to 3.6",
			"steward member upgrade plan --to 3.6.16 --dry-run",
		},
		Flags: []*command.Flag{
			command.String(&o.to, "to", "`VERSION` of etcd: a release, or a minor version for any of its releases"),
			command.Bool(&o.noHold, "no-hold", "never delay the packets of clients; some writes may fail"),
			plancmd.ForceFlag(&o.force),
		},
		Uses:    command.Changing | command.State | command.DryRun,
		Changes: command.ChangesSystem,
		Run:     o.run,
	}
}

func (o *upgradePlanOptions) run(ctx context.Context, s *command.Session) error {
	if !s.Given(&o.to) {
		return s.Usage("missing flag: --to VERSION")
	}
	to, err := upgrade.ParseVersion(o.to)
	if err != nil {
		return s.Usage("--to: %v", err)
	}
	if err := upgrade.CheckTarget(to); err != nil {
		return err
	}
	all, err := plancmd.Open(ctx, s)
	if err != nil {
		return err
	}
	m, err := newMemberChange(all, host.Other)
	if err != nil {
		return err
	}
	from, err := m.survey(ctx, host.Other, o.force)
	if err != nil {
		return err
	}
	local := upgrade.LocalMember(s.Machine(), from.View)
	p, err := upgrade.New(from, upgrade.Options{To: to, Local: local, NoHold: o.noHold})
	if errors.Is(err, upgrade.ErrReached) {
		return s.Answer(map[string]bool{"reached": true},
			func(page *term.Page) { page.Line("all members run etcd %s already", to) })
	} else if err != nil {
		return err
	}
	return m.Propose(ctx, p, upgradeKind{}, nil, func(r *plan.Runner) error {
		s.Note("add --etcd-binary, --image or --install-command to the next command, or be asked for etcd %s", to)
		parties := strings.Join(slices.Sorted(slices.Values(p.Parties())), ", ")
		if err := m.Invite(r, p, hint.F("on %s: {steward member upgrade run %s}", parties, p.ID)); err != nil {
			return err
		}
		return s.Answer(p, func(page *term.Page) { page.Line("plan %s is open", p.ID) })
	})
}
