package membercmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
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
		Changes: session.ChangesSystem,
		Run:     o.run,
	}
}

func (o *upgradePlanOptions) run(ctx context.Context, s *command.Call) error {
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
	all, err := plans.Open(ctx, s.Session)
	if err != nil {
		return err
	}
	m, err := members.NewChange(all, host.Other)
	if err != nil {
		return err
	}
	from, err := m.Survey(ctx, host.Other, members.Options{Force: o.force})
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
	return m.Propose(ctx, p, upgradeKind{}, "", func(r *plan.Runner) error {
		s.Note("add --etcd-binary, --image or --install-command to the next command, or be asked for etcd %s", to)
		parties := strings.Join(slices.Sorted(slices.Values(p.Parties())), ", ")
		if err := m.Invite(r, p, hint.F("on %s: {steward member upgrade run %s}", parties, p.ID)); err != nil {
			return err
		}
		return s.Answer(p, func(page *term.Page) { page.Line("plan %s is open", p.ID) })
	})
}

type upgradeRunOptions struct {
	source upgrade.Source
	join   plans.JoinOptions
}

func upgradeRunCommand() *command.Spec {
	o := new(upgradeRunOptions)
	return &command.Spec{
		Name: "run", Args: "[PLAN]", Summary: "execute or resume this machine's part of an upgrade",
		Help: `Run it on all masters at the same time. Without a flag, it asks you to put the new etcd in
place when it is this member's turn. Settings that the new version has renamed or removed are changed too.
After a crash, an error or Ctrl-C, the same command resumes; this machine remembers its flag.`,
		Examples: []string{
			"steward member upgrade run --etcd-binary /root/etcd-v3.6.16-linux-amd64/etcd",
			"steward member upgrade run --image registry.k8s.io/etcd:3.6.16-0",
			"steward member upgrade run --install-command /root/install-etcd.sh",
		},
		Flags: []*command.Flag{
			command.String(&o.source.Binary, "etcd-binary",
				"etcd program `FILE` that replaces the one of this machine's unit"),
			command.String(&o.source.Image, "image", "`IMAGE` that replaces the one of this machine's static pod"),
			command.String(&o.source.Command, "install-command",
				"shell `COMMAND` that installs etcd $"+upgrade.VersionVariable),
			command.Bool(&o.source.Manual, "by-hand", "ask for the new etcd, although an earlier run had another flag"),
			plancmd.CodeFlag(&o.join),
		},
		Uses:    command.Changing | command.Spool | command.State,
		Changes: session.ChangesSystem,
		Run:     o.run,
	}
}

func (o *upgradeRunOptions) run(ctx context.Context, s *command.Call) error {
	source, err := o.checkedSource(s) // before any request
	if err != nil {
		return err
	}
	id := s.Arg(0)
	if id == "" {
		all, err := plans.Open(ctx, s.Session)
		if err != nil {
			return err
		}
		if id, err = all.OpenOf(ctx, upgrade.Kind); err != nil {
			return err
		}
		if p := all.LastDone(ctx, upgrade.Kind); id == "" && p != nil {
			s.Note("for another upgrade, first: %s", hint.F("{steward member upgrade plan --to VERSION}"))
			return plans.AnswerReached(s.Session, "the last plan is done: "+p.Title)
		}
	}
	if id == "" {
		return fail.New(fail.Usage, errors.New("no upgrade is planned"),
			hint.F("{steward member upgrade plan --to VERSION}"))
	}
	if err := plans.CheckID(id, upgrade.Kind); err != nil {
		return err
	}
	kind := upgradeKind{source: source}
	j, err := plans.Join(ctx, s.Session, id, o.join, kind)
	if err != nil {
		return err
	}
	return kind.Run(ctx, j, "")
}

// checkedSource returns the one source of the new etcd, in a form that a run in another directory can use.
func (o *upgradeRunOptions) checkedSource(c *command.Call) (s upgrade.Source, err error) {
	given := slices.DeleteFunc(
		[]command.Variable{&o.source.Binary, &o.source.Image, &o.source.Command, &o.source.Manual},
		func(flag command.Variable) bool { return !c.Given(flag) })
	switch s = o.source; {
	case len(given) > 1:
		return s, c.Usage("%s cannot be combined with %s", c.FlagName(given[0]), c.FlagName(given[1]))
	case strings.ContainsFunc(s.Image, func(r rune) bool { return r <= ' ' || r > '~' }):
		return s, c.Usage("--image %q: want the name of an image", s.Image)
	case s.Binary != "":
		s.Binary, err = filepath.Abs(s.Binary)
	case s.Command != "":
		s.Dir, err = os.Getwd()
	}
	return s, err
}

// UpgradeKind returns the kind of the plans that change etcd's version.
func UpgradeKind() plans.Kind { return upgradeKind{} }

type upgradeKind struct {
	plans.Base
	source upgrade.Source // zero for the one that this machine remembers
}

func (upgradeKind) Owns(name string) bool { return name == upgrade.Kind }

// Party leaves it to joinPart, for which "" is the party of this machine's member.
func (upgradeKind) Party(*plans.Joined) (string, error) { return "", nil }

// joinPart gives the runner the actions of a party. The caller closes the part.
func (k upgradeKind) joinPart(j *plans.Joined, party string) (*upgrade.Part, error) {
	if err := plans.InferEtcd(j.Session, j.Plan); err != nil {
		return nil, err
	}
	access, err := j.Access()
	if err != nil {
		return nil, err
	}
	site := &upgrade.Site{
		Control: control.New(j.Machine()), Access: access, Source: k.source,
		Backup: j.BackupNow, Say: j.Note, Output: j.Stderr,
	}
	return site.Join(j.Runner, j.Plan, party)
}

func (k upgradeKind) Run(ctx context.Context, j *plans.Joined, party string) error {
	part, err := k.joinPart(j, party)
	if err != nil {
		return err
	}
	defer part.Close()
	if party = part.Party(); !j.State.Phase.Finished() && !j.Store.Executes(j.State, party) {
		lines, warnings, err := part.Inspect(ctx)
		if err != nil {
			return err
		}
		if err := j.Preview(func(page *term.Page) {
			plans.PrintPlan(page, j.Plan, k)
			page.Line("")
			for _, line := range lines {
				page.Line("here: %s", line)
			}
			page.Warn(warnings...)
		}); err != nil {
			return err
		}
		if err := j.ConfirmPlan(ctx, "Execute the steps of "+party+" on this machine?"); err != nil {
			return err
		}
	}
	if err := part.Run(ctx); err != nil {
		if ctx.Err() != nil {
			j.Note("the plan stays open: repeat this command; before the last restart, you can also run: %s",
				hint.F("{steward plan rollback %s}", j.Plan.ID))
		}
		return err
	}
	return j.ShowStatus(ctx, j.Plan.ID)
}

func (k upgradeKind) Rollback(ctx context.Context, j *plans.Joined, party string, lost plans.Lost) error {
	part, err := k.joinPart(j, party)
	if err != nil {
		return err
	}
	defer part.Close()
	return j.Rollback(ctx, part.Party(), lost)
}
