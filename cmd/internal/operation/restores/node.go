package restores

import (
	"cmp"
	"context"
	"errors"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// NodeOf returns this machine. Its hints name the store that the session uses now, so a fallback comes first.
func NodeOf(s *session.Session) *planner.Node {
	return &planner.Node{
		Person: s, Sources: sources{s}, Machine: s.Machine, Hostname: session.Hostname(),
		NewControl: diagnosis.NewControl, StateDir: s.StateDir(), Progress: s.Bars.Update,
		DryRun: s.Flags.DryRun, Yes: s.Flags.Yes, AllowUnsigned: s.Flags.AllowUnsigned != "",
		ExpectsNewMachines: s.IsStep(), Brief: s.Manner.IsBrief,
		Ask: func(ctx context.Context, question string) (string, error) {
			read := func() (string, error) { return term.Ask(s.Stdin, s.Stderr, question) }
			return session.Typed(ctx, s, read)
		},
		Hints: planner.Hints{
			Resume: onThisMaster(s, forward.command), Rollback: onThisMaster(s, backward.command),
			Status:  onAnyMaster(s, hint.F("{steward restore status}")),
			Reading: s.CommonArgs(), State: s.Retype("state-dir"), Vouched: s.Vouched,
			Complete: s.Complete,
		},
	}
}

// nodeWithKit is nodeOf for a command that may restore a node kit.
func nodeWithKit(s *session.Session, o planner.KitOptions) *planner.Node {
	n := NodeOf(s)
	n.Kit = o
	return n
}

// sources makes a session the [planner.Sources].
type sources struct{ *session.Session }

func (s sources) StoreConfig() (store.Config, error) { return s.Config.StoreConfig() }

func (s sources) PinsHosts() bool { return len(s.Config.Trust.Hosts) > 0 }

func (s sources) ClusterOf(e *host.Workload) string { return s.Config.ClusterOf(e) }

func (s sources) AccessTo(m *host.Machine, e *host.Workload) (probe.Access, error) {
	name := s.ClusterOf(e)
	known, err := s.Config.Cluster(cmp.Or(name, s.ClusterName()))
	if err != nil {
		return probe.Access{}, err
	}
	cl := *known
	if name == "" { // it is not configured: like the main one, at its own address
		found := host.Reach(m, e)
		cl.Endpoints, cl.TLS, cl.Username, cl.PasswordFile = found.Endpoints, found.TLS, "", ""
	}
	etcd, err := cl.Etcd()
	if err != nil {
		return probe.Access{}, err
	}
	return etcd.Access, nil
}

func (s sources) RefuseRecipients() error {
	if _, err := s.Config.Recipients(); errors.Is(err, config.ErrRecipientsLeftOut) {
		return err
	}
	return nil
}

func (s sources) EncryptAsBefore(before []string) []string {
	c := s.Config
	if len(before) > 0 && planner.LocalDir(s.StateDir(), c.Store) != "" { // also in a resumed run
		c.Encryption = config.Encryption{Recipients: before}
		return before
	}
	_, err := c.Recipients()
	if err == nil || len(before) == 0 || errors.Is(err, config.ErrRecipientsLeftOut) {
		return nil
	}
	s.Note("no recipients are configured: new backups are encrypted like the restored one")
	c.Encryption.Recipients = before
	return before
}

func (s sources) KeepURLs(r *repo.Repo, credentials map[string][]byte) error {
	return setup.KeepURLs(s.StateDir(), r, credentials)
}

func (s sources) Reload() error {
	if err := s.Reconfigure(); err != nil {
		return err
	}
	return session.InferEtcd(s.Session)
}

func (s sources) KeepIdentities(ids []age.Identity) { s.TypedIdentities = ids }

func (s sources) BackupInto(name string) { s.Restored = name }

func (s sources) Beside(of cluster.Secondary) planner.Sources {
	other := *s.Session
	other.Target, other.Restored = session.Target{Etcd: of.Etcd, Cluster: of.Cluster}, of.Cluster
	return sources{&other}
}
