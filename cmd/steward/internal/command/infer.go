package command

import (
	"etcd-steward/internal/host"
)

// InferEtcd lets a command on a machine with several etcds do without --etcd and --cluster. Each follows from
// the other; if the cluster names none, the etcd is the one in --etcd-servers of the API server.
func InferEtcd(s *Session) error {
	m := s.Machine()
	if len(m.Etcds) < 2 || s.Target != (Target{}) {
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
		s.Target.Cluster = s.Config.ClusterOf(e)
	}
	return s.Reconfigure()
}
