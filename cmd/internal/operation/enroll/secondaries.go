package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// choosePrimary makes the first cluster the one that setup asks about. That has the roster, so --etcd with
// another etcd adds that one and does not replace it.
func (u *setupRun) choosePrimary() error {
	m, cfg := u.Machine(), u.before
	first := &cfg.Clusters[0]
	isUnrelated := func(cl config.Cluster) bool { return cl.Secondary == "" && cfg.EtcdOf(&cl, m) == nil }
	if len(cfg.Clusters) > 1 {
		namesOther := cmp.Or(u.ClusterName(), first.Name) != first.Name
		if namesOther || slices.ContainsFunc(cfg.Clusters[1:], isUnrelated) {
			return fail.New(fail.Usage,
				fmt.Errorf("%s has several clusters, and setup manages only the first with the other etcds of its masters",
					config.DefaultPath), hint.F("edit the file, then: {systemctl reload stewardd}"))
		}
		u.Target.Cluster = first.Name
	}
	primary := cfg.EtcdOf(first, m)
	// A master that had one etcd when it was set up names no endpoints, and its repository is of that etcd.
	keepsFirst := u.service.Enabled && !u.IsSet(session.Store, session.Cluster, session.Endpoints)
	if primary == nil && (keepsFirst || !u.IsSet(session.Etcd, session.Endpoints)) {
		primary = m.PrimaryEtcd()
	}
	if primary == nil || !m.HasOwnName(primary) || len(m.Beside(primary)) == 0 {
		return nil
	}
	if u.IsSet(session.Etcd) {
		named, err := m.Named(u.Value(session.Etcd))
		if err != nil || !m.Apart(primary, named) {
			return err
		}
	}
	u.Target.Etcd = primary.Name
	return nil
}

// findSecondaries keeps the further clusters that are configured, and adds the other etcds of this machine.
// --etcd and --endpoints limit that to the etcd that they name.
func (u *setupRun) findSecondaries(ctx context.Context) error {
	m, known := u.Machine(), map[string]bool{}
	for i := range u.before.Clusters[1:] {
		cl := &u.before.Clusters[i+1]
		// A card names no endpoints. Without the etcd, stewardd would not start.
		if len(cl.Endpoints) == 0 && u.before.EtcdOf(cl, m) == nil {
			u.Warn("this machine has no %s, so it takes NO BACKUPS of it", cl.Secondary)
			u.result.LeftOut = append(u.result.LeftOut, leftOutEtcd{cl.Secondary, "it is not on this machine"})
			u.Note("once it runs here: %s", hint.F("{steward setup --etcd %s}", cl.Secondary))
			u.answers.Absent = append(u.answers.Absent, cl.Name)
			continue
		}
		s := configuredSecondary(u.before, cl, m)
		u.answers.Secondaries, known[s.Etcd] = append(u.answers.Secondaries, s), true
	}
	primary, _ := m.Named(u.EtcdName())
	if primary == nil {
		return nil
	}
	for _, e := range m.Beside(primary) {
		named := e.Name == u.Value(session.Etcd)
		if known[e.Name] || !named && u.IsSet(session.Etcd, session.Endpoints) {
			continue
		}
		found := host.Reach(m, e)
		s := setup.Secondary{
			Cluster: config.SecondaryName(u.answers.Cluster, e.Name), Etcd: e.Name,
			Endpoints: found.Endpoints, TLS: found.TLS,
		}
		err := u.testSecondary(ctx, s)
		switch {
		case err == nil:
			u.answers.Secondaries = append(u.answers.Secondaries, s)
		case named || ctx.Err() != nil:
			return fmt.Errorf("%s: %w", e.Name, err)
		default: // the first cluster matters more
			u.Warn("%s gets NO BACKUPS: %v", e.Name, err)
			u.result.LeftOut = append(u.result.LeftOut, leftOutEtcd{e.Name, err.Error()})
			u.Note("to add it later: %s", hint.F("{steward setup --etcd %s}", e.Name))
		}
	}
	return nil
}

// configuredSecondary fills in what the configuration leaves to detection, which the daemon cannot do.
func configuredSecondary(cfg *config.Config, cl *config.Cluster, m *host.Machine) setup.Secondary {
	s := setup.Secondary{Cluster: cl.Name, Etcd: cl.Secondary, Endpoints: cl.Endpoints}
	e := cfg.EtcdOf(cl, m)
	if e == nil {
		return s
	}
	if s.Etcd = e.Name; !cl.NamesTLS() {
		s.TLS = host.Reach(m, e).TLS
	}
	return s
}

// testSecondary checks that an etcd answers, and that the daemon's keys can open a repository that admits it.
func (u *setupRun) testSecondary(ctx context.Context, s setup.Secondary) error {
	if len(s.Endpoints) == 0 {
		return errors.New("its settings have no client URL")
	}
	cl := u.Config.Clusters[0]
	cl.Endpoints, cl.TLS, cl.Username, cl.PasswordFile = s.Endpoints, s.TLS, "", ""
	etcd, err := cl.Etcd()
	if err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, 4*session.SurveyTimeout)
	defer cancel()
	view, err := probe.Look(bounded, etcd.Access, probe.Options{})
	if err != nil {
		return err
	}
	members, err := view.OneCluster()
	if err != nil {
		return err
	}
	live := timeline.ClusterOf(members[0], 0, session.Hostname())
	u.Note("%s at %s: cluster %s, %s", s.Etcd, s.Endpoints[0], live.ID,
		term.Counted(len(live.Members), "member", "members"))
	if u.repo == nil { // the store's directory is yet to be created
		return nil
	}
	err = u.admitSecondary(ctx, s.Cluster, live)
	if err != nil {
		return fmt.Errorf("open cluster %s in the store: %w", s.Cluster, err)
	}
	return nil
}

// secondaryResult is the state of a further etcd's backups.
type secondaryResult struct {
	Cluster  string            `json:"cluster"`
	Etcd     string            `json:"etcd"`
	Backup   object.SnapshotID `json:"backup,omitempty"`
	Revision object.Revision   `json:"revision,omitempty"`
	// Problem is why its backups are not proven.
	Problem string `json:"problem,omitempty"`

	confirmation object.Confirmation // of Backup
}

type leftOutEtcd struct {
	Etcd   string `json:"etcd"`
	Reason string `json:"reason"`
}

// proveSecondaries returns no error, which would lose a new join code.
func (u *setupRun) proveSecondaries(ctx context.Context) {
	for i := range u.Config.Clusters[1:] {
		cl := &u.Config.Clusters[i+1]
		out := secondaryResult{Cluster: cl.Name, Etcd: cl.Secondary}
		err := u.proveSecondary(ctx, cl, &out)
		if err != nil {
			out.Problem = err.Error()
		}
		u.result.Secondaries = append(u.result.Secondaries, out)
	}
}

func (u *setupRun) proveSecondary(ctx context.Context, cl *config.Cluster, out *secondaryResult) error {
	ask := func(ctx context.Context) *status.Cluster {
		return status.Ask(ctx, u.Config.Listen).Cluster(cl.Name)
	}
	if err := setup.AwaitCluster(ctx, ask, cl); err != nil {
		return err
	}
	one := u.Selecting(session.Target{Cluster: cl.Name})
	r, err := one.IntactRepository(ctx)
	if err != nil {
		return err
	}
	m, err := session.NewestManifest(ctx, r)
	if err != nil {
		return err
	}
	out.Backup, out.Revision, out.confirmation = m.ID, m.Database.Revision, m.Confirmation
	if !u.result.Changed || u.Config.Encryption.None {
		return nil
	}
	_, err = backups.StoreKit(ctx, one, r, cl)
	if errors.Is(err, kit.ErrNothing) {
		return nil
	}
	return err
}

func (s secondaryResult) print(p *term.Page) {
	p.Line("")
	if s.Problem != "" {
		p.Line("NOT PROVEN: %s: %s", s.Etcd, s.Problem)
		return
	}
	p.Line("%s is backed up too, as cluster %s", s.Etcd, s.Cluster)
	p.Fields("Backup", fmt.Sprintf("%s, revision %d, %s", s.Backup, s.Revision, s.confirmation))
}

func (r Result) unprovenSecondary() error {
	i := slices.IndexFunc(r.Secondaries, func(s secondaryResult) bool { return s.Problem != "" })
	if i < 0 {
		return nil
	}
	etcd := r.Secondaries[i].Etcd
	return session.Wanting(hint.F("{steward health --etcd %s}", etcd), "the backups of %s are not proven", etcd)
}
