package restorecmd

import (
	"os"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/restore"
)

// etcdOfEnvironment returns the member that etcd's own variables describe, as in its pod. It is nil without
// them, and on a machine that defines an etcd.
func etcdOfEnvironment(m *host.Machine) *restore.Etcd {
	of := func(flag string) string { return os.Getenv(conf.FlagVariable(flag)) }
	e := &restore.Etcd{
		Label: "the ETCD_* variables", Name: of("name"), DataDir: of("data-dir"), WALDir: of("wal-dir"),
		PeerURLs: conf.SplitList(of("initial-advertise-peer-urls")), InitialCluster: of("initial-cluster"),
	}
	if len(m.Etcds) > 0 || len(e.PeerURLs) == 0 {
		return nil
	}
	return e
}
