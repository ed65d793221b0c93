package membercmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/membership/upgrade"
)

type upgradeRunOptions struct {
	source upgrade.Source
	join   plancmd.JoinOptions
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
			o.join.CodeFlag(),
		},
		Uses:    command.Changing | command.Spool | command.State,
		Changes: command.ChangesSystem,
		Run:     o.run,
	}
}

func (o *upgradeRunOptions) run(ctx context.Context, s *command.Session) error {
	source, err := o.checkedSource(s.Call) // before any request
	if err != nil {
		return err
	}
	id := s.Arg(0)
	if id == "" {
		all, err := plancmd.Open(ctx, s)
		if err != nil {
			return err
		}
		if id, err = all.OpenOf(ctx, upgrade.Kind); err != nil {
			return err
		}
		if p := all.LastDone(ctx, upgrade.Kind); id == "" && p != nil {
			s.Note("for another upgrade, first: %s", hint.F("{steward member upgrade plan --to VERSION}"))
			return plancmd.AnswerReached(s, "the last plan is done: "+p.Title)
		}
	}
	if id == "" {
		return fail.New(fail.Usage, errors.New("no upgrade is planned"),
			hint.F("{steward member upgrade plan --to VERSION}"))
	}
	if err := plancmd.CheckID(id, upgrade.Kind); err != nil {
		return err
	}
	kind := upgradeKind{source: source}
	j, err := plancmd.Join(ctx, s, id, o.join, kind)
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
