package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/term"
	"etcd-steward/membership/upgrade"
	upgradeact "etcd-steward/membership/upgrade/act"
)

func memberUpgradeGroup() *cli.Command {
	return command.Group("member upgrade", "change etcd's version, one member at a time", &cli.Command{
		Name:  "plan",
		Usage: "plan an upgrade or a downgrade of etcd",
		Description: `One plan changes the patch, or the minor version by one. For a longer way, the command
names the path. The plan takes a verified backup, then restarts one member at a time, the leader last. This
command only stores the plan, and prints the command for all masters.

   steward member upgrade plan --to 3.6
   steward member upgrade plan --to 3.6.16 --dry-run`,
		Flags: []cli.Flag{
			command.TextFlag("to", "`VERSION` of etcd: a release, or a minor version for any of its releases"),
			command.BoolFlag("no-hold", "never delay the packets of clients; some writes may fail"),
			command.TextFlag("force", "override soft preconditions, recording `REASON` in the plan"),
			command.BoolFlag("dry-run", "print the plan and change nothing"), command.StateFlag(),
		},
		Action: command.Configured(planUpgrade),
	}, &cli.Command{
		Name:      "run",
		Usage:     "execute or resume this machine's part of an upgrade",
		ArgsUsage: "[PLAN]",
		Description: `Run it on all masters at the same time. Without a flag, it asks you to put the new etcd in
place when it is this member's turn. Settings that the new version has renamed or removed are changed too.
After a crash, an error or Ctrl-C, the same command resumes; this machine remembers its flag.

   steward member upgrade run --etcd-binary /root/etcd-v3.6.16-linux-amd64/etcd
   steward member upgrade run --image registry.k8s.io/etcd:3.6.16-0
   steward member upgrade run --install-command /root/install-etcd.sh`,
		Flags: append([]cli.Flag{
			command.TextFlag("etcd-binary", "etcd program `FILE` that replaces the one of this machine's unit"),
			command.TextFlag("image", "`IMAGE` that replaces the one of this machine's static pod"),
			command.TextFlag("install-command", "shell `COMMAND` that installs etcd $"+upgradeact.VersionVariable),
			command.BoolFlag("by-hand", "ask for the new etcd, although an earlier run had another flag"),
			command.SpoolFlag(),
		}, partyFlags()[2:]...),
		Action: command.Configured(joinUpgrade),
	})
}

func planUpgrade(ctx context.Context, s *command.Session) error {
	if !s.IsSet("to") {
		return s.Usage("missing flag: --to VERSION")
	}
	to, err := upgrade.ParseVersion(s.String("to"))
	if err != nil {
		return s.Usage("--to: %v", err)
	}
	if err := upgrade.CheckTarget(to); err != nil {
		return err
	}
	m, err := newChange(ctx, s, host.Other)
	if err != nil {
		return err
	}
	local := upgradeact.LocalMember(host.Detect("/"), m.origin.View)
	p, err := upgrade.New(m.origin, upgrade.Options{To: to, Local: local, NoHold: s.Bool("no-hold")})
	if errors.Is(err, upgrade.ErrReached) {
		return s.Answer(map[string]bool{"reached": true},
			func(page *term.Page) { page.Line("all members run etcd %s already", to) })
	} else if err != nil {
		return err
	}
	show := func(page *term.Page) { planPage(page, p) }
	if s.Bool("dry-run") {
		return s.Answer(p, show)
	}
	if err := s.Preview(show); err != nil {
		return err
	}
	if err := s.Confirm(ctx, strings.ToUpper(p.Title[:1])+p.Title[1:]+"?"); err != nil {
		return err
	}
	r, err := m.store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	if err := r.Open(ctx, p); err != nil {
		return err
	}
	s.Note("add --etcd-binary, --image or --install-command to the next command, or be asked for etcd %s", to)
	parties := strings.Join(slices.Sorted(slices.Values(p.Parties())), ", ")
	if err := m.invite(r, p, []string{"on " + parties + ": " + upgradeact.RunCommand + p.ID}); err != nil {
		return err
	}
	return s.Answer(p, func(page *term.Page) { page.Line("plan %s is open", p.ID) })
}

func joinUpgrade(ctx context.Context, s *command.Session) error {
	if _, err := upgradeSource(s.Call); err != nil { // before any request
		return err
	}
	id := s.Args().First()
	if id == "" {
		all, err := openPlans(ctx, s)
		if err != nil {
			return err
		}
		if id, err = openPlanOf(ctx, all, upgrade.Kind); err != nil {
			return err
		}
	}
	switch {
	case id == "":
		return fail.New(fail.Usage, errors.New("no upgrade is planned"), upgrade.Command+"VERSION")
	case !strings.HasPrefix(id, upgrade.Kind+"-"):
		return fail.New(fail.Usage, fmt.Errorf("%q is not a plan of this command", id), "steward plan list")
	}
	j, err := joinPlan(ctx, s, id)
	if err != nil {
		return err
	}
	return j.runUpgrade(ctx, "")
}

func upgradeSource(c *command.Call) (s upgradeact.Source, err error) {
	given := slices.DeleteFunc([]string{"etcd-binary", "image", "install-command", "by-hand"},
		func(flag string) bool { return !c.IsSet(flag) })
	s = upgradeact.Source{
		Image: c.String("image"), Command: c.String("install-command"), Manual: c.Bool("by-hand"),
	}
	switch {
	case len(given) > 1:
		return s, c.Usage("--%s cannot be combined with --%s", given[0], given[1])
	case strings.ContainsFunc(s.Image, func(r rune) bool { return r <= ' ' || r > '~' }):
		return s, c.Usage("--image %q: want the name of an image", s.Image)
	case c.String("etcd-binary") != "":
		s.Binary, err = filepath.Abs(c.String("etcd-binary"))
	case s.Command != "":
		s.Dir, err = os.Getwd()
	}
	return s, err
}

// joinUpgradeParty gives the runner the actions of an upgrade. The caller closes the part.
func (j *joined) joinUpgradeParty(party string) (*upgradeact.Part, error) {
	if err := inferEtcdOf(j.Session, j.plan); err != nil {
		return nil, err
	}
	site := &upgradeact.Site{
		Control: setup.NewControl(host.Detect("/")), Backup: j.BackupNow, Say: j.Note, Output: j.Stderr,
	}
	var err error
	if site.Source, err = upgradeSource(j.Call); err != nil {
		return nil, err
	}
	if site.Access, err = j.Access(); err != nil {
		return nil, err
	}
	return site.Join(j.runner, j.plan, party)
}

// runUpgrade executes a party of an upgrade; "" is that of this machine's member.
func (j *joined) runUpgrade(ctx context.Context, party string) error {
	part, err := j.joinUpgradeParty(party)
	if err != nil {
		return err
	}
	defer part.Close()
	if party = part.Party(); !j.state.Phase.Finished() && !j.store.Executes(j.state, party) {
		lines, err := part.Preview(ctx)
		if err != nil {
			return err
		}
		if err := j.Preview(func(page *term.Page) {
			planPage(page, j.plan)
			page.Line("")
			for _, line := range lines {
				page.Line("here: %s", line)
			}
		}); err != nil {
			return err
		}
		if err := j.confirmPlan(ctx, "Execute the steps of "+party+" on this machine?"); err != nil {
			return err
		}
	}
	if err := part.Run(ctx); err != nil {
		if ctx.Err() != nil {
			j.Note("the plan stays open: repeat this command; before the last restart, you can also run: "+
				"steward plan rollback %s", j.plan.ID)
		}
		return err
	}
	return j.showStatus(ctx, j.plan.ID)
}
