package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon"
	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// checkConfig succeeds if the daemon would start with this configuration. It shows how schedules and
// retention were understood, since other programs read the same text differently.
func checkConfig(c *cli.Context) error {
	path, flags := configSources(c)
	if err := daemon.Check(path, flags...); err != nil {
		return err
	}
	cfg, err := config.Load(path, flags...)
	if err != nil {
		return err
	}
	text, now := cmp.Or(path, "the configuration")+" is valid\n", time.Now()
	var warnings []string
	for i := range cfg.Clusters {
		cl := &cfg.Clusters[i]
		ticks, doubts := describeSchedules(cfg, cl, now)
		text += fmt.Sprintf("\ncluster %s keeps: %s\nnext ticks (%s):\n%s", cl.Name, cl.Policy(),
			cl.Snapshot.Timezone, ticks)
		warnings = append(append(warnings, doubts...), cl.RetentionWarnings(now)...)
		canCheck := cl.Prune.WithoutIdentity || cfg.Encryption.None || cfg.Encryption.IdentityFile != ""
		if !canCheck && len(cfg.Trust.Verifiers) == 0 && !cl.Schedules().Prune.IsNever() {
			warnings = append(warnings, "cluster "+cl.Name+": this daemon cannot decrypt, so it prunes nothing "+
				"until another machine verifies the backups: set prune.without_identity to true")
		}
	}
	for _, cp := range cfg.Copies {
		if err := daemon.CheckCopy(cp.StoreConfig); err != nil {
			warnings = append(warnings, fmt.Sprintf("copy %s will receive no backups: %v", cp.Name, err))
		}
	}
	for _, name := range config.Credentials(cfg).Unused {
		warnings = append(warnings, "nothing uses the credential "+name)
	}
	_, err = io.WriteString(c.App.Writer, text)
	for _, warning := range warnings {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "warning: "+warning)
	}
	return err
}

// describeSchedules returns a line with the next three ticks of each job.
func describeSchedules(cfg *config.Config, cl *config.Cluster, now time.Time) (text string, doubts []string) {
	describe := func(job string, s input.Schedule) {
		var ticks []string
		for at := s.Next(now); !at.IsZero() && len(ticks) < 3; at = s.Next(at) {
			ticks = append(ticks, at.In(cl.Location()).Format(time.DateTime))
		}
		if len(ticks) > 0 {
			text += fmt.Sprintf("  %-12s %s\n", job, strings.Join(ticks, ", "))
		}
		// AWS begins with minutes, and demands a question mark for one of the days.
		if f := strings.Fields(s.String()); len(f) == 6 && (f[2] == "?" || f[4] == "?") {
			doubts = append(doubts, fmt.Sprintf("cluster %s: %s: %q looks like a schedule for AWS, but the "+
				"first of six fields is seconds here", cl.Name, job, s))
		}
	}
	at := cl.Schedules()
	describe("snapshot", at.Snapshot)
	describe("compact", at.Compact)
	describe("prune", at.Prune)
	describe("verify", at.Verify)
	describe("verify-deep", at.Deep)
	describe("drill", at.Drill)
	describe("defrag", at.Defrag)
	for _, cp := range cfg.Copies {
		copying, pruning := cp.Schedules(cl)
		describe("copy-"+cp.Name, copying)
		describe("prune-"+cp.Name, pruning)
	}
	return text, doubts
}

func testNotifyCommand(file cli.Flag) *cli.Command {
	return &cli.Command{
		Name: "test-notify", Usage: "send a test message to every notification URL",
		Flags: []cli.Flag{file}, OnUsageError: usageError(hint.F("{stewardd test-notify --help}")),
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 { // not quoted: it may be a URL
				return fail.New(fail.Usage, errors.New("test-notify takes no arguments"),
					"write the URLs to /etc/steward/credentials/notify-urls")
			}
			return daemon.SendTestMessage(c.Context, configPath(c), c.App.Writer)
		},
	}
}

func deliverCommand() *cli.Command {
	return &cli.Command{
		Name: notify.ChildCommand, Hidden: true, Usage: "send the notification on standard input",
		Action: func(c *cli.Context) error { return notify.Child(os.Stdin, c.App.Writer) },
	}
}
