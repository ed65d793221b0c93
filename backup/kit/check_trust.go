package kit

import (
	"crypto/x509"
	"slices"

	"etcd-steward/internal/certs"
)

// issuers are certificates that another program verifies, with the authorities that it accepts.
var issuers = []struct{ program, cert, verifier, authority string }{
	{"etcd", "peer-cert-file", "etcd", "peer-trusted-ca-file"},
	{"etcd", "cert-file", "kube-apiserver", "etcd-cafile"},
	{"kube-apiserver", "etcd-certfile", "etcd", "trusted-ca-file"},
	{"kube-apiserver", "tls-cert-file", "kube-controller-manager", "root-ca-file"},
	{"kube-apiserver", "proxy-client-cert-file", "kube-apiserver", "requestheader-client-ca-file"},
}

// checkIssuers checks that the programs of the machine accept each other's certificates. Expired ones are
// reported elsewhere. With a second etcd, one that accepts a certificate is enough.
func (c *checker) checkIssuers() {
	for _, i := range issuers {
		authorities := x509.NewCertPool()
		known := false
		for _, file := range c.filesOf(i.verifier, i.authority) {
			known = authorities.AppendCertsFromPEM(c.content(file)) || known
		}
		if !known {
			continue
		}
		for _, file := range c.filesOf(i.program, i.cert) {
			parsed := Certificates(c.content(file))
			if len(parsed) == 0 || c.now.After(parsed[0].NotAfter) {
				continue
			}
			if _, err := certs.Verify(parsed, authorities, c.now, x509.ExtKeyUsageAny); err != nil {
				c.report(file, "not accepted by %s --%s: %v", i.verifier, i.authority, err)
			}
		}
	}
}

// filesOf returns the files in a flag of all instances of a program.
func (k *Kit) filesOf(program, flag string) (files []string) {
	for _, u := range k.Uses {
		if u.Program == program && u.Flag == flag {
			files = append(files, u.Path)
		}
	}
	return files
}

// checkServiceAccounts checks that the API server accepts the tokens that it and the controller manager sign.
// Otherwise all pods lose their access.
func (c *checker) checkServiceAccounts() {
	var accepted []string
	for _, file := range c.filesOf("kube-apiserver", "service-account-key-file") {
		text := c.content(file)
		accepted = append(accepted, PublicKeys(text)...)
		for _, cert := range Certificates(text) {
			accepted = append(accepted, string(cert.RawSubjectPublicKeyInfo))
		}
	}
	signing := append(c.filesOf("kube-apiserver", "service-account-signing-key-file"),
		c.filesOf("kube-controller-manager", "service-account-private-key-file")...)
	for _, file := range signing {
		keys := PublicKeys(c.content(file))
		if len(accepted) > 0 && (len(keys) == 0 || !slices.Contains(accepted, keys[0])) {
			c.report(file, "kube-apiserver does not accept the tokens that it signs")
		}
	}
}
