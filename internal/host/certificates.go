package host

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"etcd-steward/internal/host/conf"
)

// Certificate is a certificate that an etcd uses.
type Certificate struct {
	Use       string    `json:"use"` // "client", "client CA", "peer", "peer CA"
	Path      string    `json:"path"`
	Key       string    `json:"key,omitempty"` // path of its key
	Subject   string    `json:"subject,omitempty"`
	Issuer    string    `json:"issuer,omitempty"`
	NotBefore time.Time `json:"not_before,omitzero"`
	NotAfter  time.Time `json:"not_after,omitzero"`
	Names     []string  `json:"names,omitempty"` // DNS names and IP addresses
	// Server and Client are what the extended key usage allows.
	Server bool `json:"server,omitempty"`
	Client bool `json:"client,omitempty"`
	// Err is why the file cannot be used.
	Err string `json:"error,omitempty"`
}

// maxCertificates bounds how many certificates of one file are read.
const maxCertificates = 256

// Certificates returns the certificates in an etcd's settings: the leaf of a pair, and the first to expire of
// a CA bundle.
func (m *Machine) Certificates(e *Workload) []Certificate {
	var all []Certificate
	for _, c := range []struct{ use, cert, key string }{
		{"client", "cert-file", "key-file"},
		{"client CA", "trusted-ca-file", ""},
		{"peer", "peer-cert-file", "peer-key-file"},
		{"peer CA", "peer-trusted-ca-file", ""},
	} {
		file := e.Value(c.cert)
		if file == "" {
			continue
		}
		one := Certificate{Use: c.use, Path: file, Key: e.Value(c.key)}
		if outside, err := e.HostPath(one.Key); one.Key != "" && err == nil {
			one.Key = outside
		}
		outside, err := e.HostPath(file)
		if err == nil {
			one.Path = outside
			err = m.readCertificate(&one, c.key == "")
		}
		if err != nil {
			one.Err = err.Error()
		}
		all = append(all, one)
	}
	return all
}

func (m *Machine) readCertificate(c *Certificate, authority bool) error {
	text, err := m.Tree().Read(c.Path)
	if err != nil {
		return err
	}
	var chosen *x509.Certificate
	for range maxCertificates {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return err
		}
		if chosen == nil || authority && cert.NotAfter.Before(chosen.NotAfter) {
			chosen = cert
		}
		if !authority {
			break
		}
	}
	if chosen == nil {
		return errors.New("no certificate in PEM")
	}
	c.Subject, c.Issuer, c.NotBefore, c.NotAfter = chosen.Subject.String(), chosen.Issuer.String(),
		chosen.NotBefore, chosen.NotAfter
	c.Names = slices.Clone(chosen.DNSNames)
	for _, ip := range chosen.IPAddresses {
		c.Names = append(c.Names, ip.String())
	}
	allows := func(usage x509.ExtKeyUsage) bool {
		return len(chosen.ExtKeyUsage) == 0 || slices.Contains(chosen.ExtKeyUsage, x509.ExtKeyUsageAny) ||
			slices.Contains(chosen.ExtKeyUsage, usage)
	}
	c.Server, c.Client = allows(x509.ExtKeyUsageServerAuth), allows(x509.ExtKeyUsageClientAuth)
	return nil
}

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
