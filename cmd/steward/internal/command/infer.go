package command

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/config"
	"etcd-steward/internal/host"
)

// HasMember reports whether a machine has an etcd that is configured as a member.
func HasMember(m *host.Machine) bool {
	return slices.ContainsFunc(m.Etcds, func(e host.Workload) bool { return !e.Bare() })
}

// InferEtcd lets a command on a machine with several etcds do without --etcd and --cluster. Each follows from
// the other; if the cluster names none, the etcd is the one in --etcd-servers of the API server.
func InferEtcd(s *Session) (err error) {
	m := host.Detect("/")
	if len(m.Etcds) < 2 || s.Inferred != nil {
		return nil
	}
	// Only a plan checks that a named cluster is not that of another etcd.
	planned := slices.Contains([]string{"plan", "run", "rollback"}, s.Command.Name)
	var e *host.Workload
	cl, _ := s.Cluster() // nil if there are several
	switch {
	case s.IsSet("etcd"):
		e, _ = m.Named(s.String("etcd"))
	case cl != nil && len(cl.Endpoints) > 0:
		e = m.EtcdAt(cl.Endpoints)
	case s.ClusterName() == "", cl != nil && planned:
		e = m.MainEtcd()
	}
	if e == nil {
		return nil // the command asks for the flag
	}
	s.Inferred = map[string]string{"etcd": e.Name}
	if cl == nil && s.ClusterName() == "" {
		s.Inferred["cluster"] = ClusterOf(s.Config, e)
	}
	s.Config, err = s.ResolveConfig()
	return err
}

// Restoring is configured for the commands of a restore, and for those that read Kubernetes' etcd.
func Restoring(f func(context.Context, *Session) error) cli.ActionFunc {
	return Configured(func(ctx context.Context, s *Session) error {
		if err := InferEtcd(s); err != nil {
			return err
		}
		return f(ctx, s)
	})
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
