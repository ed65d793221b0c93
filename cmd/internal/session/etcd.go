package session

import (
	"cmp"
	"context"
	"os"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

// Access returns how the members of the cluster are reached.
func (s *Session) Access() (probe.Access, error) {
	cl, err := s.Cluster()
	if err != nil {
		return probe.Access{}, err
	}
	etcd, err := cl.Etcd()
	if err != nil {
		return probe.Access{}, err
	}
	a := etcd.Access
	if s.IsSet(DialTimeout) {
		return a, nil
	}
	a.Timeout = 0
	if d := s.Flags.Timeout; d > 0 {
		a.Timeout = min(2*time.Second, d*2/5)
	}
	return a, nil
}

// ReadAccess is Access for questions only. If no endpoint answers, other known members are asked.
func (s *Session) ReadAccess() (probe.Access, error) {
	a, err := s.Access()
	if err != nil {
		return a, err
	}
	cl, err := s.Cluster()
	if err == nil {
		a.Others = s.sources(cl).Lists(a.TLS, a.Username)
	}
	return a, err
}

// sources returns where other members of a cluster are known.
func (s *Session) sources(cl *config.Cluster) checkup.MemberSources {
	from := checkup.MemberSources{
		Etcd: s.EtcdName(), Listen: s.Config.Listen, Cluster: cl.Name, Backup: s.Silent().newestMembers,
	}
	if s.hasEndpoints() {
		from.Endpoints = cl.Endpoints
	}
	return from
}

// newestMembers returns the members of the cluster at the time of its newest backup; nil if unknown.
func (s *Session) newestMembers(ctx context.Context) []object.ClusterMember {
	if s.Config.Store == "" {
		return nil
	}
	r, err := s.Repository(ctx)
	if err != nil {
		return nil
	}
	m, err := NewestManifest(ctx, r)
	if err != nil {
		return nil
	}
	return m.Source.Members
}

// SurveyTimeout bounds a survey of a cluster unless --timeout is set.
const SurveyTimeout = 5 * time.Second

// SurveyContext returns a context for a survey, which ends a little before --timeout so that the answer can
// be printed.
func (s *Session) SurveyContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if s.Flags.NoTimeout {
		return ctx, func() {}
	}
	d := cmp.Or(s.Flags.Timeout, SurveyTimeout)
	return context.WithTimeout(ctx, d-min(d/10, 300*time.Millisecond))
}

// Site returns this machine, and how the cluster is reached from it.
func (s *Session) Site() (*change.Site, error) {
	access, err := s.Access()
	if err != nil {
		return nil, err
	}
	m := s.Machine()
	return &change.Site{
		Access: access, Backup: s.BackupNow, Identities: s.IdentitiesOrAsk, Pace: s.Pace.Members,
		Ask: func(ctx context.Context, question string) bool { // --yes was meant for the plan
			asks := !s.Flags.Yes && s.Interactive()
			if asks && s.Flags.DryRun {
				s.Note("you would be asked: %s", question)
			}
			return asks && (s.Flags.DryRun || AskYes(ctx, s, question) == nil)
		},
		Host: &change.Host{
			Daemon:  config.DaemonClusters,
			Machine: m, Control: diagnosis.NewControl(m), Etcd: s.EtcdName(),
		},
	}, nil
}

// RestorePlace returns the arguments of a restore on this machine that are known from its etcd's settings.
func RestorePlace(s *Session, m *host.Machine) (p membership.Place) {
	cl, _ := s.Cluster() // without one, nothing says that the members run in pods
	p = checkup.PlaceOf(cl)
	if !s.Config.Encryption.None && s.Config.Encryption.IdentityFile == "" {
		p.Flags = "--identity steward-identity.txt"
	}
	if k0s := m.Controller(); k0s != nil {
		p.Name, p.PeerURL, p.DataDir = k0s.Name, k0s.PeerURL(), k0s.DataDir()
		return p
	}
	if m.Owner != nil { // its etcd is defined, although no unit or manifest may show it
		p.Name = m.Owner.Name
		return p
	}
	e, err := m.Etcd(s.EtcdName())
	if err != nil {
		return p
	}
	p.Name = e.Value("name")
	if urls := e.URLs("initial-advertise-peer-urls"); len(urls) > 0 {
		p.PeerURL = urls[0]
	}
	p.DataDir, _ = e.HostPath(e.Value("data-dir"))
	return p
}

// KnowsEndpoints reports whether the user or the configuration file has said where the cluster is.
func (s *Session) KnowsEndpoints() bool {
	cl, err := s.Cluster()
	return err == nil && cl.NamesEndpoints()
}

// Quota returns the quota of the etcd that would run on data restored here.
func (s *Session) Quota() conf.Quota { return s.Machine().Quota(s.EtcdName()) }

// InferEtcd lets a command on a machine with several etcds do without --etcd. It is the etcd that the
// cluster's endpoints lead to; if the cluster names none, it is the one in --etcd-servers of the API server.
func InferEtcd(s *Session) error {
	m := s.Machine()
	if len(m.Etcds) < 2 || s.Target != (Target{}) || s.IsSet(Etcd) {
		return nil
	}
	var e *host.Workload
	cl, _ := s.Cluster() // nil if there are several
	switch {
	case cl != nil && len(cl.Endpoints) > 0:
		e = m.EtcdFor(cl.Endpoints)
	case s.ClusterName() == "", cl != nil && s.Operation.ChecksCluster:
		e = m.MainEtcd()
	}
	if e == nil || !m.HasOwnName(e) {
		return nil // the command asks for the flag
	}
	s.Target.Etcd = e.Name
	return s.Reconfigure()
}

// AskStoreForEtcd keeps --etcd from taking the repository of the machine's first etcd for that of a further
// one, where the configuration leaves that open. The newest backup decides. Without one, the flag does.
func AskStoreForEtcd(ctx context.Context, s *Session) error {
	if s.EtcdName() == "" || s.namedCluster() != "" {
		return nil
	}
	m := s.Machine()
	named, _ := m.Named(s.EtcdName())
	first := m.PrimaryEtcd()
	if named == nil || first == nil || !m.Apart(first, named) || !s.Config.IsUndecided(m) {
		return nil
	}
	if m.EtcdForPeer(backedUpPeer(ctx, s.Silent())) != first {
		return nil
	}
	s.Sources.BackedUp = first.Name
	return s.Reconfigure()
}

// backedUpPeer returns a peer URL of the newest backup, or "". The command itself reports a store that fails.
func backedUpPeer(ctx context.Context, s *Session) string {
	ctx, cancel := context.WithTimeout(ctx, 4*SurveyTimeout)
	defer cancel()
	r, err := s.Repository(ctx)
	if err != nil {
		return ""
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return ""
	}
	newest, found := catalog.Newest()
	if !found {
		return ""
	}
	// Its signer may be unknown here. A forgery can only make the command do without the store.
	m, _ := repo.ReadManifest(ctx, r, newest)
	if m == nil || len(m.Source.Members) == 0 {
		return ""
	}
	return cmp.Or(m.Source.Members[0].PeerURLs...)
}

// HasSelector reports whether the user has said which cluster is meant.
func (s *Session) HasSelector() bool {
	return cmp.Or(s.namedCluster(), s.EtcdName()) != "" || s.hasEndpoints()
}

func (s *Session) hasEndpoints() bool {
	return s.IsSet(Endpoints) || os.Getenv("ETCDCTL_ENDPOINTS") != ""
}

// Selecting returns a session for one of several clusters or etcds. Its hints select the same one.
func (s *Session) Selecting(t Target) *Session {
	one := s.With(s.Config)
	one.Target, one.selector = t, []string{"--etcd", t.Etcd}
	if t.Etcd == "" {
		one.selector = []string{"--cluster", t.Cluster}
	}
	return one
}

// For is Selecting with the configuration of that one.
func (s *Session) For(t Target) (*Session, error) {
	one := s.Selecting(t)
	return one, one.Reconfigure()
}

// Selector returns the flag that hints need after [Session.Selecting].
func (s *Session) Selector() []string { return s.selector }
