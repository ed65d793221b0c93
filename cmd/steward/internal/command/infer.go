package command

import (
	"cmp"
	"os"

	"etcd-steward/internal/host"
)

// InferEtcd lets a command on a machine with several etcds do without --etcd. It is the etcd that the
// cluster's endpoints lead to; if the cluster names none, it is the one in --etcd-servers of the API server.
func InferEtcd(s *Session) error {
	m := s.Machine()
	if len(m.Etcds) < 2 || s.Target != (Target{}) || s.Given(&s.Flags.Etcd) {
		return nil
	}
	var e *host.Workload
	cl, _ := s.Cluster() // nil if there are several
	switch {
	case cl != nil && len(cl.Endpoints) > 0:
		e = m.EtcdFor(cl.Endpoints)
	case s.ClusterName() == "", cl != nil && s.spec.ChecksCluster:
		e = m.MainEtcd()
	}
	if e == nil || !m.HasOwnName(e) {
		return nil // the command asks for the flag
	}
	s.Target.Etcd = e.Name
	return s.Reconfigure()
}

// HasSelector reports whether the user has said which cluster is meant.
func (c *Call) HasSelector() bool {
	return cmp.Or(c.namedCluster(), c.EtcdName()) != "" || c.hasEndpoints()
}

func (c *Call) hasEndpoints() bool {
	return c.Given(&c.Flags.Endpoints) || os.Getenv("ETCDCTL_ENDPOINTS") != ""
}

// For returns a call for one of several clusters or etcds. Its hints select the same one.
func (c *Call) For(t Target) *Call {
	one := *c
	one.Target, one.selector = t, []string{"--etcd", t.Etcd}
	if t.Etcd == "" {
		one.selector = []string{"--cluster", t.Cluster}
	}
	return &one
}

// For returns a session for one of several clusters or etcds.
func (s *Session) For(t Target) (*Session, error) {
	one := &Session{Call: s.Call.For(t)}
	return one, one.Reconfigure()
}
