package membercmd

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/cmd/internal/config"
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
