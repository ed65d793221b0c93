package command

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/xrash/smetrics"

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
