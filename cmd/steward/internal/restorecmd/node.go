package restorecmd

import (
	"cmp"
	"context"
	"errors"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// nodeOf returns this machine. Its hints name the store that the session uses now, so a fallback comes first.
func nodeOf(s *command.Session) *planner.Node {
	return &planner.Node{
		Person: s, Sources: sources{s}, Machine: s.Machine, Hostname: command.Hostname(),
		NewControl: diagnosis.NewControl, StateDir: s.StateDir(), Progress: s.Bars.Update,
		DryRun: s.Flags.DryRun, Yes: s.Flags.Yes, AllowUnsigned: s.Given(&s.Flags.AllowUnsigned),
		ExpectsNewMachines: s.Parent != nil, Brief: s.Parent != nil && s.Parent.Brief,
		Ask: func(ctx context.Context, question string) (string, error) {
			read := func() (string, error) { return term.Ask(s.Stdin, s.Stderr, question) }
			return command.Typed(ctx, s.Call, read)
		},
		Hints: planner.Hints{
			Resume: onThisMaster(s, forward.command), Rollback: onThisMaster(s, backward.command),
			Status:  onAnyMaster(s, hint.F("{steward restore status}")),
			Reading: s.CommonArgs(), State: s.Repeat(&s.Flags.StateDir), Vouched: s.Vouched,
			Complete: s.Complete,
		},
	}
}

// PartyHere returns this machine's party in a restore plan.
func PartyHere(s *command.Session, p *plan.Plan) (string, error) { return nodeOf(s).MemberHere(p) }

// IsKitUnfinished reports whether the restore of this machine's node kit was interrupted.
func IsKitUnfinished(s *command.Session) bool { return nodeOf(s).IsKitUnfinished() }

// SetDataAside stops this machine's etcds, and renames their data.
func SetDataAside(ctx context.Context, s *command.Session) error {
	return nodeOf(s).SetDataAside(ctx, &kit.Kit{})
}

// nodeWithKit is nodeOf for a command that may restore a node kit.
func nodeWithKit(s *command.Session, o planner.KitOptions) *planner.Node {
	n := nodeOf(s)
	n.Kit = o
	return n
}

// sources makes a session the [planner.Sources].
type sources struct{ *command.Session }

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
	return command.InferEtcd(s.Session)
}

func (s sources) KeepIdentities(ids []age.Identity) { s.TypedIdentities = ids }

func (s sources) BackupInto(name string) { s.Restored = name }

func (s sources) Beside(of cluster.Secondary) planner.Sources {
	c, other := *s.Call, *s.Session
	c.Target = command.Target{Etcd: of.Etcd, Cluster: of.Cluster}
	other.Call, other.Restored = &c, of.Cluster
	return sources{&other}
}
