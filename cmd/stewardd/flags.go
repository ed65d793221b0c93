package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

func configFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "config", Usage: "configuration `FILE` [$STEWARD_CONFIG]", Value: config.DefaultPath,
	}
}

// daemonFlags are enough to run without a file. They are named as in steward.
func daemonFlags() []cli.Flag {
	return []cli.Flag{
		configFlag(),
		&cli.StringFlag{Name: "store", Usage: "`URL` of the store: s3://bucket/prefix, az://container/prefix, or a directory"},
		&cli.StringSliceFlag{Name: "recipient", Usage: "age public `KEY` to encrypt to"},
		&cli.BoolFlag{Name: "no-encryption", Usage: "write unencrypted backups", DisableDefaultText: true},
		&cli.StringSliceFlag{Name: "endpoints", Usage: "client `URLS` of etcd"},
		&cli.StringFlag{Name: "signing-key-file", Usage: "`FILE` with the key that signs backups"},
		&cli.StringFlag{Name: "listen", Usage: "`ADDRESS` of the status page and metrics"},
	}
}

// overrides are the fields of the configuration that have a flag or a variable.
var overrides = []struct {
	field, variable, flag string
	value                 func(c *cli.Context, flag string) string
}{
	{"store", "STEWARD_STORE", "store", (*cli.Context).String},
	{"encryption.recipients", "STEWARD_RECIPIENTS", "recipient", listValue},
	{"encryption.none", "", "no-encryption", boolValue},
	{"cluster.endpoints", "", "endpoints", listValue},
	{"trust.key_file", "", "signing-key-file", (*cli.Context).String},
	{"listen", "", "listen", (*cli.Context).String},
	{"cluster.name", "STEWARD_CLUSTER", "", nil},
	{"cluster.prune.host", "STEWARD_PRUNE_HOST", "", nil},
	{"s3.endpoint", "STEWARD_S3_ENDPOINT", "", nil},
	{"s3.region", "STEWARD_S3_REGION", "", nil},
	{"s3.ca_file", "STEWARD_S3_CA_FILE", "", nil},
	{"s3.profile", "STEWARD_S3_PROFILE", "", nil},
	{"azure.account", "STEWARD_AZURE_ACCOUNT", "", nil},
	{"azure.endpoint", "STEWARD_AZURE_ENDPOINT", "", nil},
	{"azure.key_file", "STEWARD_AZURE_KEY_FILE", "", nil},
	{"azure.sas_token_file", "STEWARD_AZURE_SAS_TOKEN_FILE", "", nil},
	{"azure.identity", "STEWARD_AZURE_IDENTITY", "", nil},
	{"azure.client_id", "STEWARD_AZURE_CLIENT_ID", "", nil},
}

func listValue(c *cli.Context, flag string) string { return strings.Join(c.StringSlice(flag), ",") }

func boolValue(c *cli.Context, flag string) string { return strconv.FormatBool(c.Bool(flag)) }

// passedIn returns the context in which a flag was passed, after the command's name or before it; nil if it
// was not.
func passedIn(c *cli.Context, flag string) *cli.Context {
	for _, at := range c.Lineage() {
		if flag != "" && at.IsSet(flag) {
			return at
		}
	}
	return nil
}

// configPath returns the configuration file; "" if none was named and the default one does not exist.
func configPath(c *cli.Context) string {
	if at := passedIn(c, "config"); at != nil {
		return at.String("config")
	}
	if path := os.Getenv("STEWARD_CONFIG"); path != "" {
		return path
	}
	if _, err := os.Lstat(config.DefaultPath); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return config.DefaultPath
}

// configSources returns the file and the values that override it. Variables apply only without a file: one
// that was exported for steward must not redirect the backups of a configured daemon.
func configSources(c *cli.Context) (path string, flags []config.Flag) {
	path = configPath(c)
	for _, o := range overrides {
		if at := passedIn(c, o.flag); at != nil {
			flags = append(flags,
				config.Flag{Name: "--" + o.flag, Field: o.field, Value: o.value(at, o.flag)})
		} else if value := os.Getenv(o.variable); value != "" && path == "" {
			flags = append(flags,
				config.Flag{Name: config.Variable + o.variable, Field: o.field, Value: value})
		}
	}
	if path == "" { // no release ran without a file, so no upgrade begins to prune by this
		flags = append(flags,
			config.Flag{Name: "default", Field: "cluster.prune.without_identity", Value: "true"})
	}
	return path, flags
}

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
