package session

import (
	"cmp"
	"context"
	"time"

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
