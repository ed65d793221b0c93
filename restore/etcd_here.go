package restore

import (
	"cmp"
	"os"
	"path/filepath"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// Etcd is an etcd of this machine, as its configuration describes it.
type Etcd struct {
	Label   string // its name, and the unit or file that defines it
	DataDir string
	WALDir  string // "" if it is not configured
	// Owner is zero if it is unknown: a container can run as any user.
	Owner    Owner
	Name     string
	PeerURLs []string // that it advertises
	// InitialCluster may be the one of the day on which the machine was set up.
	InitialCluster string
}

// EtcdHere returns the etcd of a machine that a data directory is for: the one that uses it, or the only one.
// name selects one of several. Without a data directory, the etcd's own is meant.
func EtcdHere(m *host.Machine, name, dataDir string) *Etcd {
	asked := ""
	if dataDir != "" {
		abs, err := filepath.Abs(dataDir)
		if err != nil {
			return nil
		}
		asked = abs
	}
	if k0s := m.Controller(); k0s != nil && name == "" && (asked == "" || asked == k0s.DataDir()) {
		return describeController(k0s)
	}
	var found []*Etcd
	for i := range m.Etcds {
		e := &m.Etcds[i]
		dir, err := e.DataDir()
		if err != nil || e.Unclear != nil || name != "" && e.Name != name {
			continue
		}
		etcd := describeEtcd(m, e, filepath.Clean(dir))
		if etcd.DataDir == asked {
			return etcd
		}
		found = append(found, etcd)
	}
	if len(found) != 1 || name == "" && len(m.Etcds) > 1 {
		return nil
	}
	return found[0]
}

// describeController names no owner: k0s gives the directory to etcd's user at each start.
func describeController(k0s *host.Controller) *Etcd {
	etcd := &Etcd{Label: "k0s", DataDir: k0s.DataDir(), Name: k0s.Name}
	if url := k0s.PeerURL(); url != "" && address.CheckHere(url) == nil { // a node kit has the old address
		etcd.PeerURLs = []string{url}
	}
	return etcd
}

func describeEtcd(m *host.Machine, e *host.Workload, dir string) *Etcd {
	var owner Owner
	if !e.Container || e.User != "" {
		uid, gid, err := control.RunsAs(m, e)
		owner = Owner{UID: uid, GID: gid, Why: e.Name + " runs as " + cmp.Or(e.User, "root")}
		if err != nil {
			owner = Owner{
				UID: os.Geteuid(), GID: os.Getegid(),
				Why: err.Error() + "; create it, then chown -R the result",
			}
		}
	}
	etcd := &Etcd{
		Label: e.Label(), DataDir: dir, Owner: owner,
		Name: e.Member(), PeerURLs: e.URLs("initial-advertise-peer-urls"),
		InitialCluster: e.Value("initial-cluster"),
	}
	if wal, err := e.WALDir(); err == nil && wal != "" {
		etcd.WALDir = filepath.Clean(wal)
	}
	return etcd
}
