package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"

	"etcd-steward/internal/argv"
	"etcd-steward/internal/fail"
)

// Arrange sorts a command line into commands, flags and arguments, so that flags may stand anywhere: the flag
// parser itself stops at the first argument. It also turns `help X` into `X --help`, and an unknown command
// into an error with a suggestion. Values that are missing or blank are refused here, for all commands.
func Arrange(app *cli.App, args []string) ([]string, error) {
	if len(args) == 0 {
		return args, nil
	}
	takesValue := map[string]bool{}
	FlagArity(takesValue, app.Flags, app.Commands)

	l := sortedLine{command: &cli.Command{Subcommands: app.Commands}}
	help := false
	for i := 1; i < len(args); i++ {
		arg := args[i]
		isFlag := len(arg) > 1 && arg[0] == '-' && (arg[1] < '0' || arg[1] > '9') // -15m is a time
		switch {
		case arg == "--":
			l.rest = append(l.rest, args[i+1:]...)
			i = len(args)
		case isFlag && takesValue[argv.Name(arg)]:
			words, err := argv.Cut(args[i:])
			l.flags, l.valued = append(l.flags, words...), append(l.valued, valuedFlag{words, err})
			i += len(words) - 1
		case isFlag:
			l.flags = append(l.flags, arg)
		case len(l.command.Subcommands) == 0:
			l.rest = append(l.rest, arg)
		case arg == "help":
			help = true
		default:
			c := Find(l.command.Subcommands, arg)
			if c == nil {
				return nil, unknownCommand(l.path, arg, l.command.Subcommands)
			}
			l.path, l.command = append(l.path, arg), c
		}
	}
	if help {
		return slices.Concat(args[:1], l.path, []string{"--help"}), nil
	}
	if err := cmp.Or(l.checkFlagValues(), l.checkArguments()); err != nil {
		return nil, err
	}
	l.lowerSchemes()
	out := slices.Concat(args[:1], l.path, l.flags)
	if len(l.rest) > 0 {
		out = append(append(out, "--"), l.rest...)
	}
	return out, nil
}

// FlagArity records for every flag name whether it takes a value. A test ensures that a name means the same
// everywhere.
func FlagArity(into map[string]bool, flags []cli.Flag, commands []*cli.Command) {
	for _, f := range flags {
		d, ok := f.(cli.DocGenerationFlag)
		for _, name := range f.Names() {
			into[name] = ok && d.TakesValue()
		}
	}
	for _, c := range commands {
		FlagArity(into, c.Flags, c.Subcommands)
	}
}

func Find(commands []*cli.Command, name string) *cli.Command {
	for _, c := range commands {
		if c.HasName(name) {
			return c
		}
	}
	return nil
}

func unknownCommand(path []string, name string, commands []*cli.Command) error {
	whole := strings.Join(append([]string{"steward"}, path...), " ")
	hint := whole + " --help"
	var names []string
	for _, c := range commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	if best := Resembling(name, names); best != "" {
		hint = fmt.Sprintf("did you mean `%s %s`?", whole, best)
	}
	return fail.New(fail.Usage, errors.New("unknown command `"+whole+" "+name+"`"), hint)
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
