// Command stewardd takes, prunes and verifies backups of etcd clusters on schedule, and records the changes
// between them. It runs on every master and shares the work with the others through the store.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/daemon"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/version"
)

// Limits for a daemon beside a control plane. GOMEMLIMIT and GOGC, which the unit sets, replace them.
// Either memory limit rises if a listing needs more.
const (
	gcPercent   = 50
	memoryLimit = 100 << 20
)

func main() { plaintext.Main(func() fail.Code { return execute(os.Args, os.Stdout, os.Stderr) }) }

// execute returns the exit code.
func execute(args []string, stdout, stderr io.Writer) fail.Code {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	platform.SetHeapLimit(memoryLimit)
	a := app(stdout, stderr)
	err := checkArguments(a, args[1:])
	if err == nil {
		ctx, stop := plaintext.Watch() // the daemon handles the interrupts
		defer stop()
		err = a.RunContext(ctx, args)
	}
	if err == nil {
		return fail.OK
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		_, _ = fmt.Fprintln(stderr, "stewardd: "+line)
	}
	if next := fail.AdviceOf(err); !next.IsZero() {
		_, _ = fmt.Fprintln(stderr, "hint:", next)
	}
	return fail.ExitCode(err)
}

func app(stdout, stderr io.Writer) *cli.App {
	return &cli.App{
		Name: "stewardd", Usage: "take, prune and verify backups of etcd on schedule",
		Version: version.Get().String(),
		UsageText: "stewardd [--config FILE]\nstewardd --store URL --recipient KEY\n" +
			"stewardd check-config|test-notify [--config FILE]",
		Description: "SIGHUP reloads the configuration; an invalid one is ignored. " +
			"SIGTERM stops the daemon within 35 s.\n" +
			"The file must belong to root or to the user that runs this, and must not be readable by " +
			"others.\n" +
			"Flags override the file. Without a file, the STEWARD_* and ETCDCTL_* variables apply.\n" +
			"State and spool are in STATE_DIRECTORY and CACHE_DIRECTORY, by default /var/lib/steward and\n" +
			"/var/cache/steward; for an ordinary user, ~/.local/state/steward and ~/.cache/steward.\n" +
			"Exit codes: 0 stopped by a signal, 1 failed, 2 invalid configuration or usage, 4 refused as " +
			"unsafe, 130 interrupted.",
		Writer: stdout, ErrWriter: stderr, HideHelpCommand: true, HideVersion: true,
		Flags:          append(daemonFlags(), &cli.IntFlag{Name: "reload", Hidden: true}),
		ExitErrHandler: func(*cli.Context, error) {}, // execute prints errors and returns the exit code
		OnUsageError:   usageError(hint.F("{stewardd --help}")),
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 {
				return fail.New(fail.Usage, fmt.Errorf("unknown command %q", c.Args().First()),
					hint.F("{stewardd --help}"))
			}
			if c.IsSet("reload") { // by the unit's ExecReload=
				return daemon.Reload(c.Context, c.Int("reload"))
			}
			// Signals after the daemon has stopped must not kill the process: that would look like a crash.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
			path, flags := configSources(c)
			return daemon.Run(c.Context, daemon.Options{
				Config: path, Flags: flags, Log: stderr,
				Boot: bootElsewhere, DrillEtcd: []string{"/proc/self/exe", drillEtcdName},
			})
		},
		Commands: []*cli.Command{
			{
				Name:  "check-config",
				Usage: "check the configuration and the files that it names",
				Flags: daemonFlags(), Action: checkConfig,
				OnUsageError: usageError(hint.F("{stewardd check-config --help}")),
			},
			{
				Name: "version", Usage: "print the version",
				Flags:  []cli.Flag{&cli.BoolFlag{Name: "json", Usage: "as JSON"}},
				Action: printVersion,
			},
			bootCommand(), testNotifyCommand(configFlag()), deliverCommand(), drillEtcdCommand(),
			copyCredentialsCommand(),
		},
	}
}

func usageError(next hint.Text) cli.OnUsageErrorFunc {
	return func(_ *cli.Context, err error, _ bool) error { return fail.New(fail.Usage, err, next) }
}

func printVersion(c *cli.Context) error {
	v := version.Get()
	if c.Bool("json") {
		return json.NewEncoder(c.App.Writer).Encode(v)
	}
	_, err := fmt.Fprintln(c.App.Writer, v)
	return err
}
