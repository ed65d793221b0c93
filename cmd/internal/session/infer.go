package session

import (
	"cmp"
	"context"
	"os"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/host"
)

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
