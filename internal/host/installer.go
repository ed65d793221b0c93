package host

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"path"

	"etcd-steward/internal/host/conf"
)

// MissingInstallerKey returns the file in which kubespray expects the key of etcd's CA, if this machine has
// that CA without its key; else "". kubespray leaves the key on every etcd host. If its first host lacks it,
// the next run makes a new CA and installs it everywhere, which locks all clients out. If it has the key of a
// former CA, the next run cannot issue certificates.
func (m *Machine) MissingInstallerKey() string {
	file := path.Join(conf.KubesprayCertDir, "ca-key.pem")
	ca, err := m.Tree().Read(path.Join(conf.KubesprayCertDir, "ca.pem"))
	if len(m.Etcds) == 0 || err != nil {
		return ""
	}
	key, err := m.Tree().Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return file
	}
	_, mismatch := tls.X509KeyPair(ca, key) // like openssl, it takes the first certificate
	if err == nil && mismatch != nil {
		return file
	}
	return ""
}
