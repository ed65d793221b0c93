package membercmd

import (
	"context"
	"errors"
	"os"
	"slices"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// MachineTasks are what a master still lacks after one of its members has come back.
type MachineTasks struct {
	installerKey string
	corrupt      bool // the alarm has outlasted its repair
	// withoutData are the etcds of other clusters that are set up here, and have lost their data too.
	withoutData []*host.Workload
	// absent are clusters that are not set up here, and in which the machine at oldHost had a member.
	absent  []config.Cluster
	oldHost string
}

// FindMachineTasks returns the tasks that remain after a restore or a change of members.
func FindMachineTasks(s *command.Session) MachineTasks {
	return MachineTasks{installerKey: s.Machine().MissingInstallerKey()}
}

// etcdsWithoutData returns the etcds of other clusters that are set up on this machine, and have no data.
func etcdsWithoutData(s *command.Session) []*host.Workload {
	m := s.Machine()
	own, err := m.Named(s.EtcdName())
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(m.Beside(own), func(e *host.Workload) bool {
		_, err := m.Whose(e)
		return !errors.Is(err, host.ErrNoIdentity)
	})
}

// isCorrupt reports whether the members that a plan keeps have the alarm CORRUPT.
func isCorrupt(ctx context.Context, s *command.Session, b membership.Basis) bool {
	access, err := s.Access()
	if err != nil {
		return false
	}
	access.Endpoints = b.Endpoints()
	v, err := probe.Look(ctx, access, probe.Options{})
	return err == nil && len(membership.GateClusterOf(v).Alarms("CORRUPT")) > 0
}

func replaceHint(e *host.Workload) hint.Text {
	return hint.F("{steward member replace %s --etcd %s}", e.Member(), e.Name)
}

func (t MachineTasks) isEmpty() bool {
	return !t.corrupt && t.installerKey == "" && len(t.withoutData)+len(t.absent) == 0
}

// PrintItems adds the tasks to a checklist.
func (t MachineTasks) PrintItems(page *term.Page) {
	if t.corrupt {
		page.Line("[ ] Clear the alarm CORRUPT. Until then, the cluster takes NO WRITES:")
		page.Line("      %s", hint.F("{steward alarm disarm}"))
	}
	for _, e := range t.withoutData {
		page.Line("[ ] %s has no data either. Replace its member:", e.Name)
		page.Line("      %s", replaceHint(e))
	}
	for _, cl := range t.absent {
		page.Line("[ ] %s is not set up here. Before kubespray does that, remove", cl.Secondary)
		page.Line("    its old member. On another master:")
		page.Line("      %s", hint.F("{steward member remove %s --cluster %s}", t.oldHost, cl.Name).Elsewhere())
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
func FindDaemonTask(ctx context.Context, s *command.Session) DaemonTask {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*command.SurveyTimeout)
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

func setupHint(s *command.Session, flags ...string) hint.Text {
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
func mustJoin(ctx context.Context, s *command.Session) bool {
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
	d.lacking.PrintItem(page, command.Hostname())
}

// NoteDaemonTask ends a command that has no other checklist.
func NoteDaemonTask(ctx context.Context, s *command.Session, afterPlanner bool) {
	d := FindDaemonTask(ctx, s)
	d.afterPlanner = afterPlanner
	noteTasks(s, FindMachineTasks(s), d)
}

func noteTasks(s *command.Session, m MachineTasks, d DaemonTask) {
	if s.Parent != nil || (m.isEmpty() && d.command.IsZero()) {
		return
	}
	_ = s.PrintTo(s.Stderr, func(page *term.Page) {
		page.Line("")
		page.Line("Left for you:")
		m.PrintItems(page)
		d.PrintItem(page)
	})
}

func isSecondary(s *command.Session) bool {
	cl, err := s.Cluster()
	return err == nil && (cl.Secondary != "" || s.Config.Selected() != "")
}
