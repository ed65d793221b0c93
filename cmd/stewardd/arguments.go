package main

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// checkArguments refuses a flag whose value is missing, blank or another flag. args lack the program.
func checkArguments(app *cli.App, args []string) error {
	flags, command := app.Flags, ""
	for i := 0; i < len(args); i++ {
		name := input.FlagName(args[i])
		switch isFlag := strings.HasPrefix(args[i], "-"); {
		case isFlag && takesValue(flags, name):
			words, err := input.CutFlag(args[i:])
			// --config= runs without a file.
			if err := cmp.Or(err, input.CheckFlagValue(words, name == "config")); err != nil {
				return fail.New(fail.Usage, err, hint.F("{stewardd --help}"))
			}
			i += len(words) - 1
		case isFlag:
		case command == "check-config": // it would call another file valid
			return fail.New(fail.Usage, errors.New("check-config takes no arguments"),
				"name the file with --config")
		case command == "" && app.Command(name) != nil:
			flags, command = app.Command(name).Flags, name
		}
	}
	return nil
}

func takesValue(flags []cli.Flag, name string) bool {
	return slices.ContainsFunc(flags, func(f cli.Flag) bool {
		d, ok := f.(cli.DocGenerationFlag)
		return ok && d.TakesValue() && slices.Contains(f.Names(), name)
	})
}
