package host

import (
	"path"

	"etcd-steward/internal/host/certnames"
)

// MissingInstallerKey returns the file in which kubespray expects the key of etcd's CA, if this machine has
// that CA without it; else "". kubespray leaves the key on every etcd host. If its first host lacks it, the
// next run makes a new CA and installs it everywhere, which locks all clients out.
func (m *Machine) MissingInstallerKey() string {
	ca, key := path.Join(certnames.KubesprayDir, "ca.pem"), path.Join(certnames.KubesprayDir, "ca-key.pem")
	if len(m.Etcds) == 0 || !m.Tree().Exists(ca) || m.Tree().Exists(key) {
		return ""
	}
	return key
}
