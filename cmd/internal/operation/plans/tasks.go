package plans

import (
	"context"
	"os"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// MachineTasks are what a master still lacks after one of its members has come back.
type MachineTasks struct {
	installerKey string
	IsCorrupt    bool // the alarm has outlasted its repair
	// WithoutData are the etcds of other clusters that are set up here, and have lost their data too.
	WithoutData []*host.Workload
	// Absent are clusters that are not set up here, and in which the machine at OldHost had a member.
	Absent  []config.Cluster
	OldHost string
}

// FindMachineTasks returns the tasks that remain after a restore or a change of members.
func FindMachineTasks(s *session.Session) MachineTasks {
	return MachineTasks{installerKey: s.Machine().MissingInstallerKey()}
}

// ReplaceHint returns the command that replaces the member of a further etcd.
func ReplaceHint(e *host.Workload) hint.Text {
	return hint.F("{steward member replace %s --etcd %s}", e.Member(), e.Name)
}

func (t MachineTasks) isEmpty() bool {
	return !t.IsCorrupt && t.installerKey == "" && len(t.WithoutData)+len(t.Absent) == 0
}

// PrintItems adds the tasks to a checklist.
func (t MachineTasks) PrintItems(page *term.Page) {
	if t.IsCorrupt {
		page.Line("[ ] Clear the alarm CORRUPT. Until then, the cluster takes NO WRITES:")
		page.Line("      %s", hint.F("{steward alarm disarm}"))
	}
	for _, e := range t.WithoutData {
		page.Line("[ ] %s has no data either. Replace its member:", e.Name)
		page.Line("      %s", ReplaceHint(e))
	}
	for _, cl := range t.Absent {
		page.Line("[ ] %s is not set up here. Before kubespray does that, remove", cl.Secondary)
		page.Line("    its old member. On another master:")
		page.Line("      %s", hint.F("{steward member remove %s --cluster %s}", t.OldHost, cl.Name).Elsewhere())
	}
	if t.installerKey != "" {
		page.Line("[ ] Before kubespray runs again, copy the key of etcd's CA to:")
		page.Line("      %s", t.installerKey)
		page.Line("    Without it, kubespray can make a new CA, which locks all clients out.")
	}
}

// A DaemonTask starts stewardd on a master that was restored or has joined. It is zero if stewardd runs.
type DaemonTask struct {
	command hint.Text
	// withoutCode replaces a command that needs the join code.
	withoutCode hint.Text
	// afterPlanner is set on the other masters of a restore. They trust it only once its planner has joined.
	afterPlanner bool
	// ByHand reports a configuration that setup refuses. Only the unit is left to start.
	ByHand bool
	// lacking is set if ByHand is, since only setup restores URLs.
	lacking setup.Lacking
}

// FindDaemonTask returns what is left to do here. It does not start the daemon itself: only a person has the
// S3 keys that it may keep.
func FindDaemonTask(ctx context.Context, s *session.Session) DaemonTask {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*session.SurveyTimeout)
	defer cancel()
	if status.Ask(ctx, s.Config.Listen) != nil {
		return DaemonTask{}
	}
	if service, _ := setup.InspectService(ctx); service.Active {
		return DaemonTask{}
	}
	path := s.Config.Path()
	if s.Config.FromCard() && path != config.DefaultPath {
		return DaemonTask{command: hint.F("{steward recover --card-file %s}", path).Elsewhere()}
	}
	if !s.Config.HasDefault() || path != "" && path != config.DefaultPath {
		return DaemonTask{
			command: hint.F("{systemctl enable --now stewardd}"), ByHand: true,
			lacking: setup.Machine{Root: "/"}.LackingURLs(s.Config),
		}
	}
	if mustJoin(ctx, s) {
		return DaemonTask{command: setupHint(s, "--join"), withoutCode: setupHint(s, "--new-code")}
	}
	return DaemonTask{command: setupHint(s)}
}

func setupHint(s *session.Session, flags ...string) hint.Text {
	if s.ClusterName() == "" && s.Config.Path() == "" && s.Restored != "" && s.Restored != config.DefaultCluster {
		flags = append(flags, "--cluster", s.Restored)
	}
	line := hint.F("{steward setup %s}", slices.Concat(flags, s.StoreArgs()))
	if os.Getenv("AWS_ACCESS_KEY_ID") != "" { // setup would give the operator's keys to the daemon
		return hint.F("{env -u AWS_ACCESS_KEY_ID -u AWS_SECRET_ACCESS_KEY %s}", line)
	}
	return line
}

// mustJoin reports whether the store has a roster without this machine's key.
func mustJoin(ctx context.Context, s *session.Session) bool {
	// The store may be unreachable, and only the first cluster's repository has the roster.
	if len(s.Repos) == 0 || isSecondary(s) {
		return s.Config.Trust.RosterKey != ""
	}
	return setup.MustJoin(ctx, s.Config, s.Repos[0])
}

// IsDone reports whether stewardd runs.
func (d DaemonTask) IsDone() bool { return d.command.IsZero() }

// NeedsCode reports whether this machine must join the roster.
func (d DaemonTask) NeedsCode() bool { return !d.withoutCode.IsZero() }

// PrintItem adds the task to a checklist.
func (d DaemonTask) PrintItem(page *term.Page) {
	if d.command.IsZero() {
		return
	}
	page.Line("[ ] Start stewardd. Until then, this master takes NO BACKUPS:")
	page.Line("      %s", d.command)
	switch {
	case d.withoutCode.IsZero():
	case d.afterPlanner:
		page.Line("    Do so first on the master that has planned the restore.")
	default:
		page.Line("    If the join code is lost, instead:")
		page.Line("      %s", d.withoutCode)
	}
	d.lacking.PrintItem(page, session.Hostname())
}

// NoteDaemonTask ends a command that has no other checklist.
func NoteDaemonTask(ctx context.Context, s *session.Session, afterPlanner bool) {
	d := FindDaemonTask(ctx, s)
	d.afterPlanner = afterPlanner
	NoteTasks(s, FindMachineTasks(s), d)
}

// NoteTasks prints a checklist, unless it is empty or a recovery has its own.
func NoteTasks(s *session.Session, m MachineTasks, d DaemonTask) {
	if s.IsStep() || (m.isEmpty() && d.command.IsZero()) {
		return
	}
	_ = s.PrintTo(s.Stderr, func(page *term.Page) {
		page.Line("")
		page.Line("Left for you:")
		m.PrintItems(page)
		d.PrintItem(page)
	})
}

func isSecondary(s *session.Session) bool {
	cl, err := s.Cluster()
	return err == nil && (cl.Secondary != "" || s.Config.Selected() != "")
}

// JoinHint returns the one command with which a machine adds itself to a restored cluster. It renames the
// data of the old cluster, if the machine has any.
func JoinHint(name, peerURL string, endpoints []string) hint.Text {
	return hint.F("{steward member add %s %s --set-aside --endpoints %s}", name, peerURL,
		strings.Join(endpoints, ",")).Elsewhere()
}
