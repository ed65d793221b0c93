package main

import (
	"context"
	"errors"
	"os"

	"etcd-steward/backup/repo/roster"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/cmd/internal/status"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/setupcmd"
	"etcd-steward/internal/config"
	"etcd-steward/internal/term"
)

// A daemonTask starts stewardd on a master that was restored or has joined. It is zero if stewardd runs.
type daemonTask struct {
	command string
	// withoutCode replaces a command that needs the join code.
	withoutCode string
	// afterPlanner is set on the other masters of a restore. They trust it only once its planner has joined.
	afterPlanner bool
}

// findDaemonTask does not start the daemon itself: only a person has the S3 keys that it may keep.
func findDaemonTask(ctx context.Context, s *command.Session) daemonTask {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*command.SurveyTimeout)
	defer cancel()
	if status.Ask(ctx, s.Config.Listen) != nil {
		return daemonTask{}
	}
	if service, _ := provision.InspectService(ctx); service.Active {
		return daemonTask{}
	}
	if path := s.Config.Path(); len(s.Config.Clusters) > 1 || path != "" && path != config.DefaultPath {
		return daemonTask{command: "systemctl enable --now stewardd"} // setup refuses these
	}
	command := func(flags ...string) string {
		var env []string
		if os.Getenv("AWS_ACCESS_KEY_ID") != "" { // setup would give the operator's keys to the daemon
			env = []string{"env", "-u", "AWS_ACCESS_KEY_ID", "-u", "AWS_SECRET_ACCESS_KEY"}
		}
		if s.ClusterName() == "" && s.Config.Path() == "" && s.Restored != "" && s.Restored != config.DefaultCluster {
			flags = append(flags, "--cluster", s.Restored)
		}
		return command.ShellLine(env, []string{"steward", "setup"}, flags, s.StoreArgs(), command.RepeatArgs(s, "etcd"))
	}
	if mustJoin(ctx, s) {
		return daemonTask{command: command("--join"), withoutCode: command("--new-code")}
	}
	return daemonTask{command: command()}
}

// mustJoin reports whether the store has a roster without this machine's key.
func mustJoin(ctx context.Context, s *command.Session) bool {
	if len(s.Repos) == 0 { // the store is unreachable
		return s.Config.Trust.RosterKey != ""
	}
	r := s.Repos[0]
	stored, err := roster.Read(ctx, r.Documents(), r.Trust().RosterKey)
	if err != nil {
		return !errors.Is(err, roster.ErrMissing)
	}
	return !setupcmd.IsListed(s.Config, stored)
}

func (d daemonTask) printItem(page *term.Page) {
	if d.command == "" {
		return
	}
	page.Line("[ ] Start stewardd. Until then, this master takes NO BACKUPS:")
	page.Line("      %s", d.command)
	switch {
	case d.withoutCode == "":
	case d.afterPlanner:
		page.Line("    Do so first on the master that has planned the restore.")
	default:
		page.Line("    If the join code is lost, instead:")
		page.Line("      %s", d.withoutCode)
	}
}

// noteDaemonTask ends a command that has no other checklist.
func noteDaemonTask(ctx context.Context, s *command.Session, afterPlanner bool) {
	if d := findDaemonTask(ctx, s); d.command != "" {
		d.afterPlanner = afterPlanner
		_ = s.PrintTo(s.Stderr, func(page *term.Page) {
			page.Line("")
			page.Line("Left for you:")
			d.printItem(page)
		})
	}
}
