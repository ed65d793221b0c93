package membercmd

import (
	"context"
	"errors"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// MachineTasks are what a master still lacks after one of its members has come back.
type MachineTasks struct {
	installerKey string
	// withoutData are the etcds of other clusters that are set up here, and have lost their data too.
	withoutData []*host.Workload
}

// FindMachineTasks returns the tasks that remain after a restore or a change of members.
func FindMachineTasks(s *command.Session) MachineTasks {
	return MachineTasks{installerKey: s.Machine().MissingInstallerKey()}
}

// noteAfterJoin lists all that is left on a machine that has become a member.
func noteAfterJoin(ctx context.Context, s *command.Session) {
	tasks, m := FindMachineTasks(s), s.Machine()
	own, err := m.Named(s.EtcdName())
	if err == nil {
		for _, e := range m.Beside(own) {
			_, whose := m.Whose(e)
			if errors.Is(whose, host.ErrNoIdentity) {
				tasks.withoutData = append(tasks.withoutData, e)
			}
		}
	}
	noteTasks(s, tasks, FindDaemonTask(ctx, s))
}

func (t MachineTasks) isEmpty() bool { return t.installerKey == "" && len(t.withoutData) == 0 }

// PrintItems adds the tasks to a checklist.
func (t MachineTasks) PrintItems(page *term.Page) {
	for _, e := range t.withoutData {
		page.Line("[ ] %s has no data either. Replace its member:", e.Name)
		page.Line("      %s", hint.F("{steward member replace %s --etcd %s}", e.Member(), e.Name))
	}
	if t.installerKey != "" {
		page.Line("[ ] Before kubespray runs again, copy the key of etcd's CA to:")
		page.Line("      %s", t.installerKey)
		page.Line("    Without it, kubespray can make a new CA, which locks all clients out.")
	}
}
