package restores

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
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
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

// KitOperation is that of [Kit].
var KitOperation = session.Operation{Command: "restore kit", Changes: session.ChangesSystem, NoEtcd: true}

// Kit puts a master's certificates and files on this machine, or checks them.
func Kit(ctx context.Context, s *session.Session, o planner.KitOptions) error {
	if _, err := source.ChooseStore(ctx, s, source.Request{Use: source.Applying}); err != nil {
		return err
	}
	if s.Flags.AllowUnsigned != "" && o.ToMachine() {
		return s.Usage("--allow-unsigned needs --to DIR: an untrusted kit is never written to the machine")
	}
	if o.SetAside && !o.ToMachine() {
		return s.Usage("--set-aside cannot be combined with --to or --check")
	}
	if o.OthersStay && len(o.Map) == 0 {
		return s.Usage("--others-stay needs --map")
	}
	n := nodeWithKit(s, o)
	out, content, err := n.OpenKit(ctx)
	if err != nil {
		return err
	}
	if o.Check {
		return checkKit(ctx, s, out, content)
	}
	if s.IsStep() && s.Flags.DryRun { // a recovery goes on at once, and starts etcd
		err = cmp.Or(out.CheckSigned(), n.CheckEtcdProgram(content))
	}
	if o.SetAside && !s.Flags.DryRun {
		err = s.Confirm(ctx, "Stop etcd on this machine, and rename its data?")
		if err == nil {
			err = n.SetDataAside(ctx, content)
		}
	}
	if err != nil {
		return err
	}
	if out.Plan, err = n.PlanKit(content); err != nil {
		return err
	}
	if s.Flags.DryRun {
		if err := s.Answer(out, out.PrintPlan); err != nil {
			return err
		}
		s.Note("dry run: nothing was changed")
		return nil
	}
	if err := s.PreviewIf(!s.Flags.Yes && !n.Brief, out.PrintPlan); err != nil {
		return err
	}
	if err := s.Confirm(ctx, "Restore it to "+cmp.Or(out.Dir, "this machine")+"?"); err != nil {
		return err
	}
	if err := n.ExecuteKit(ctx, out, content); err != nil {
		return err
	}
	if out.Dir == "" && !s.IsStep() {
		out.Next = n.AfterKit(ctx, out.Map)
	}
	return s.Answer(out, out.PrintResult)
}

func checkKit(ctx context.Context, s *session.Session, out *planner.RestoredKit, content *kit.Kit) error {
	session.BoundMemory()
	scratch, err := s.SpoolDir()
	if err != nil {
		return err
	}
	more, err := NodeOf(s).CheckEncryption(ctx, out, content, scratch)
	if err != nil {
		return err
	}
	out.Problems = append(out.Problems, more...)
	if err := s.Answer(out, out.PrintCheck); err != nil || len(out.Problems) == 0 {
		return err
	}
	return session.Wanting("", "%s found in the node kit of %s",
		term.Counted(len(out.Problems), "problem", "problems"), out.Host)
}
