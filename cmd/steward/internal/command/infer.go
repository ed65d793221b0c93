package command

import (
	"slices"

	"etcd-steward/internal/config"
	"etcd-steward/internal/host"
)

// HasMember reports whether a machine has an etcd that is configured as a member.
func HasMember(m *host.Machine) bool {
	return slices.ContainsFunc(m.Etcds, func(e host.Workload) bool { return !e.Bare() })
}

// InferEtcd lets a command on a machine with several etcds do without --etcd and --cluster. Each follows from
// the other; if the cluster names none, the etcd is the one in --etcd-servers of the API server.
func InferEtcd(s *Session) error {
	m := s.Machine()
	if len(m.Etcds) < 2 || s.Inferred != nil || s.Target != (Target{}) {
		return nil
	}
	var e *host.Workload
	cl, _ := s.Cluster() // nil if there are several
	switch {
	case s.Given(&s.Flags.Etcd):
		e, _ = m.Named(s.Flags.Etcd)
	case cl != nil && len(cl.Endpoints) > 0:
		e = m.EtcdAt(cl.Endpoints)
	case s.ClusterName() == "", cl != nil && s.spec.ChecksCluster:
		e = m.MainEtcd()
	}
	if e == nil {
		return nil // the command asks for the flag
	}
	s.Target.Etcd = e.Name
	if cl == nil && s.ClusterName() == "" {
		s.Target.Cluster = ClusterOf(s.Config, e)
	}
	return s.Reconfigure()
}

// ClusterOf returns the name of the configured cluster that an etcd belongs to; "" if there is none.
func ClusterOf(cfg *config.Config, e *host.Workload) string {
	i := slices.IndexFunc(cfg.Clusters, func(cl config.Cluster) bool { return cl.Name == e.Name })
	if i < 0 {
		i = slices.IndexFunc(cfg.Clusters, func(cl config.Cluster) bool { return e.Serves(cl.Endpoints) })
	}
	if i < 0 {
		return ""
	}
	return cfg.Clusters[i].Name
}
