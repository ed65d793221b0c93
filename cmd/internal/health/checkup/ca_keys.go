package checkup

import (
	"os"
	"slices"

	"etcd-steward/backup/kit"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/host"
)

// CAKeys returns the private keys of authorities that a master's node kit has only with kit.ca_keys.
func CAKeys(m *host.Machine) []string {
	if os.Geteuid() == 0 {
		if k, err := kit.Collect(m, kit.Options{}); err == nil {
			return k.OmittedCAKeys()
		}
	}
	if m.Owner != nil && m.Owner.Token() != "" {
		return []string{m.Owner.Token()}
	}
	if k0s := m.Controller(); k0s != nil {
		return k0s.CAKeys()
	}
	// The daemon can read neither manifests nor keys, but it sees the names that kubeadm uses.
	const dir = "/etc/kubernetes/pki/"
	return slices.DeleteFunc([]string{dir + "ca.key", dir + "etcd/ca.key", dir + "front-proxy-ca.key"},
		func(name string) bool { return !m.Tree().Exists(name) })
}

// UndecidedCAKeys returns the CAKeys that this master's kit omits although nobody has chosen so.
func UndecidedCAKeys(cfg *config.Config, cl *config.Cluster, m *host.Machine) []string {
	if m == nil || cfg.Encryption.None || cl.CAKeysChosen() {
		return nil
	}
	return CAKeys(m)
}
