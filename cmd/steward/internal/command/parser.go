package command

import (
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// parserFlag lets the parser fill a Flag.
type parserFlag struct{ *Flag }

func (f parserFlag) String() string { return f.label() }

// IsSet is asked for values from the environment, which the parser does not read.
func (parserFlag) IsSet() bool { return false }

func (f parserFlag) Apply(set *flag.FlagSet) error {
	for _, name := range f.names {
		set.Var(f.value, name, f.usage)
	}
	return nil
}

// parseFlags fills the variables of the command's flags, and records which were given.
func (c *Call) parseFlags(words []string) error {
	app := &cli.App{
		Name: program, HideHelp: true, Writer: io.Discard,
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError:   func(_ *cli.Context, err error, _ bool) error { return c.wrongFlag(err) },
		Action: func(parsed *cli.Context) error {
			for _, f := range c.spec.accepted {
				if parsed.IsSet(f.Name()) {
					c.given[f] = true
				}
			}
			return nil
		},
	}
	for _, f := range c.spec.accepted {
		app.Flags = append(app.Flags, parserFlag{f})
	}
	return app.Run(append([]string{program}, words...))
}

// wrongFlag replaces the parser's error for an unknown flag by one with a suggestion.
func (c *Call) wrongFlag(err error) error {
	s := c.spec
	advice := c.tree.adviceWithin(s, s.path)
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		name = strings.TrimLeft(name, "-")
		var names []string
		for _, f := range s.Shown() {
			names = append(names, f.names...)
		}
		best := Resembling(name, append(names, "help")) // the first of equally similar names wins
		switch {
		case best == "":
		case len(s.Commands) > 0: // the flag can as well be another tool's
			advice = hint.F("did you mean --%s? Otherwise: %s", best, advice)
		default:
			advice = hint.F("did you mean --%s? `%s` lists all flags", best, advice)
		}
		advice = hint.Plain(foreignFlags[name]).Or(advice)
		err = fmt.Errorf("`%s` has no flag --%s", s.fullName(), name)
	}
	return fail.New(fail.Usage, err, advice)
}

func (s *Spec) helpCommand() hint.Text { return hint.F("{%s %s --help}", program, s.path) }

// manWidth leaves room for the margin of a man page on 80 columns.
const manWidth = 72

// ManPage returns the man page. It lists the shared flags once.
func (t *Tree) ManPage() (string, error) {
	root := t.Root.documented()
	app := &cli.App{
		Name: program, Usage: root.Usage, UsageText: root.UsageText, Flags: root.Flags,
		Commands: root.Subcommands,
	}
	return app.ToManWithSection(8)
}

func (s *Spec) documented() *cli.Command {
	c := &cli.Command{
		Name: s.Name, Aliases: s.Aliases, Usage: s.Summary, Hidden: s.Hidden,
		UsageText: paragraphs(s.usageLines(), wrapped(s.Help, manWidth), wrapped(s.Details, manWidth),
			s.exampleLines()),
	}
	for _, f := range s.accepted {
		switch {
		case f.IsShared() && len(s.path) > 0:
		case f.Placeholder() == "":
			c.Flags = append(c.Flags,
				&cli.BoolFlag{Name: f.Name(), Aliases: f.names[1:], Usage: s.describe(f)})
		default:
			c.Flags = append(c.Flags,
				&cli.StringFlag{Name: f.Name(), Aliases: f.names[1:], Usage: s.describe(f)})
		}
	}
	for _, below := range s.Commands {
		c.Subcommands = append(c.Subcommands, below.documented())
	}
	return c
}
