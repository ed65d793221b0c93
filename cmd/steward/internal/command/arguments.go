package command

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// sort splits a command line into commands, flags and arguments, so that flags may stand anywhere: the flag
// parser itself stops at the first argument. `help X` is `X --help`, whatever else the line has.
func (t *Tree) sort(args []string) (*sortedLine, error) {
	l, onlyHelp := &sortedLine{command: t.Root}, false
	args = slices.Clone(args)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		isFlag := len(arg) > 1 && arg[0] == '-' && (arg[1] < '0' || arg[1] > '9') // -15m is a time
		if isFlag {
			respelled, err := t.respellFlag(args[i:])
			if err != nil {
				return nil, cmp.Or(t.foreignCommand(args), err)
			}
			arg, args[i] = respelled, respelled
		}
		name := input.FlagName(arg)
		switch {
		case arg == "--":
			l.rest = append(l.rest, args[i+1:]...)
			i = len(args)
		case isFlag && helpFlags[name] != noHelp:
			l.help = max(l.help, helpFlags[name])
		case isFlag && t.takesValue[name]:
			words, err := input.CutFlag(args[i:])
			l.valued = append(l.valued, valuedFlag{words, len(l.flags), err})
			l.flags = append(l.flags, words...)
			i += len(words) - 1
		case isFlag:
			l.flags = append(l.flags, arg)
		case len(l.command.Commands) == 0:
			l.rest = append(l.rest, arg)
		case arg == "help":
			onlyHelp = true
		case l.command.Find(arg) == nil:
			if n := len(l.valued); n > 0 && l.valued[n-1].err != nil { // arg was refused as a flag's value
				return l, nil //nolint:nilerr // checkFlagValues reports it
			}
			unknown := l.command.unknownCommand(arg, t.adviceWithin(l.command, args))
			return nil, cmp.Or(t.foreignCommand(args), unknown)
		default:
			l.command = l.command.Find(arg)
		}
	}
	if onlyHelp {
		return &sortedLine{command: l.command, help: max(l.help, shortHelp)}, nil
	}
	return l, nil
}

var helpFlags = map[string]helpLevel{"h": shortHelp, "help": shortHelp, "help-all": fullHelp}

// unknownCommand returns the error for a name that s lacks. A similar name replaces the advice.
func (s *Spec) unknownCommand(name string, advice hint.Text) error {
	if best := Resembling(name, s.CommandNames()); best != "" {
		advice = hint.F("did you mean `{%s %s %s}`?", program, s.path, best)
	}
	if found := s.below(name); !found.IsZero() {
		advice = hint.F("did you mean %s?", found)
	}
	return fail.New(fail.Usage, fmt.Errorf("unknown command `%s %s`", s.fullName(), name), advice)
}

// below returns the commands of a name in the groups of s, as for `steward verify`.
func (s *Spec) below(name string) hint.Text {
	var found []hint.Text
	for _, c := range s.All()[1:] {
		if c.Name == name && !c.Hidden {
			found = append(found, hint.F("`{%s %s}`", program, c.path))
		}
	}
	return hint.Join(" or ", found...)
}

// Resembling returns the candidate that name was probably meant to be, or "". The parameters are the usual
// ones of the Jaro-Winkler distance.
func Resembling(name string, candidates []string) string {
	best, like := "", 0.8
	for _, c := range candidates {
		if d := smetrics.JaroWinkler(name, c, 0.7, 4); d > like {
			best, like = c, d
		}
	}
	return best
}

// sortedLine is a command line in its parts.
type sortedLine struct {
	command     *Spec
	help        helpLevel
	flags, rest []string
	valued      []valuedFlag
}

// valuedFlag is the result of input.CutFlag.
// It is judged once the command is known, which can follow the flag.
type valuedFlag struct {
	words []string
	at    int // of words in sortedLine.flags
	err   error
}

// valueOf returns the value of a flag with one of the names, and whether the line has such a flag.
func (l sortedLine) valueOf(names ...string) (string, bool) {
	isFlag := func(word string) bool {
		return strings.HasPrefix(word, "-") && slices.Contains(names, input.FlagName(word))
	}
	for _, v := range l.valued {
		if name, value, _ := strings.Cut(strings.Join(v.words, "="), "="); isFlag(name) {
			return value, true
		}
	}
	return "", slices.ContainsFunc(l.flags, isFlag)
}

// dropUnset removes the flags whose empty value means that they are not set.
func (l *sortedLine) dropUnset() {
	harmless := l.command.Changes == session.ChangesNothing || l.command.Preserves
	for i, v := range slices.Backward(l.valued) {
		name, value, _ := strings.Cut(strings.Join(v.words, "="), "=")
		f := l.command.Flag(input.FlagName(name))
		if f == nil || v.err != nil || value != "" {
			continue
		}
		if f.empty == emptyUnset || f.empty == emptyUnsetIfHarmless && harmless {
			l.flags = slices.Delete(l.flags, v.at, v.at+len(v.words))
			l.valued = slices.Delete(l.valued, i, i+1)
		}
	}
}

// checkFlagValues refuses values that are missing or blank.
func (l sortedLine) checkFlagValues() error {
	for _, v := range l.valued {
		f := l.command.Flag(input.FlagName(v.words[0]))
		switch err := cmp.Or(v.err, input.CheckFlagValue(v.words, f != nil && f.empty == emptyNone)); {
		case err == nil:
		case f == nil:
			return fail.New(fail.Usage, err, l.command.helpCommand())
		case f.Name() == "cluster" && v.err != nil && l.command.Uses&Etcd != 0:
			return fail.New(fail.Usage, err, "pass the cluster's NAME; unlike etcdctl, steward finds all members without this flag")
		default:
			return fail.New(fail.Usage, err, f.label()+": "+l.command.describe(f))
		}
	}
	return nil
}

// checkArguments refuses a blank argument, which a command would take for an omitted one.
func (l sortedLine) checkArguments() error {
	i := slices.IndexFunc(l.rest, input.IsBlank)
	if i < 0 || l.command.AnyArgs {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("argument %d is empty", i+1), l.command.helpCommand())
}

// lowerSchemes turns HTTPS:// into https://, except in keys and in sentences.
func (l sortedLine) lowerSchemes() {
	lower := func(words []string) {
		for i, word := range words {
			if !strings.Contains(strings.ReplaceAll(word, ", ", ","), " ") {
				words[i] = address.LowerSchemes(word)
			}
		}
	}
	lower(l.flags)
	if !l.command.AnyArgs {
		lower(l.rest)
	}
}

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
					c.record(f)
				} else {
					c.recordVariable(f)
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
