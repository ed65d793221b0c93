package kit

import (
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/certs"
)

// Problem is why a machine with only this kit would not work.
type Problem struct {
	Path    string `json:"path"`
	Problem string `json:"problem"`
	// Names are those for which a new certificate must be issued.
	Names []string `json:"names,omitempty"`
}

// Check finds what is wrong with a kit by itself: expired certificates, keys that belong to no certificate,
// certificates that their users do not accept, and service account keys that do not match.
func (k *Kit) Check(now time.Time) []Problem {
	c := &checker{Kit: k, now: now, problems: []Problem{}}
	for _, m := range k.Missing {
		if !m.CAKey {
			c.report(m.Path, "%s", m.Why)
		}
	}
	for _, e := range k.Entries {
		c.checkDates(e.Path, Certificates(e.Data))
		c.checkKubeconfig(e)
	}
	for _, w := range k.workloads() {
		c.checkPairs(w)
	}
	c.checkIssuers()
	c.checkServiceAccounts()
	return c.problems
}

type checker struct {
	*Kit
	now      time.Time
	problems []Problem
}

func (c *checker) report(name, format string, args ...any) {
	c.problems = append(c.problems, Problem{Path: name, Problem: fmt.Sprintf(format, args...)})
}

// checkDates reports expired certificates, unless the file has a valid successor of the same name.
func (c *checker) checkDates(name string, chain []*x509.Certificate) {
	for _, cert := range chain {
		if c.now.Before(cert.NotAfter) || slices.Contains(Bundles, name) ||
			slices.ContainsFunc(chain, func(other *x509.Certificate) bool {
				return other.Subject.String() == cert.Subject.String() && c.now.Before(other.NotAfter)
			}) {
			continue
		}
		what := "certificate"
		if cert.IsCA {
			what = "certificate authority"
		}
		c.report(name, "%s %s expired on %s", what, cert.Subject, cert.NotAfter.UTC().Format("2006-01-02"))
		c.problems[len(c.problems)-1].Names = certs.LeafOf(cert).Hosts
	}
}

// kubeconfig has the credentials of a kubeconfig.
type kubeconfig struct {
	Kind  string `yaml:"kind"`
	Users []struct {
		User struct {
			Cert     string `yaml:"client-certificate"`
			CertData string `yaml:"client-certificate-data"`
			Key      string `yaml:"client-key"`
			KeyData  string `yaml:"client-key-data"`
		} `yaml:"user"`
	} `yaml:"users"`
}

// checkKubeconfig checks a kubeconfig's client certificate.
func (c *checker) checkKubeconfig(e Entry) {
	var config kubeconfig
	if yaml.Unmarshal(e.Data, &config) != nil || config.Kind != "Config" {
		return
	}
	for _, u := range config.Users {
		cert, inside := c.credential(e.Path, u.User.Cert, u.User.CertData)
		key, _ := c.credential(e.Path, u.User.Key, u.User.KeyData)
		switch certs := Certificates(cert); {
		case u.User.Cert == "" && u.User.CertData == "":
		case len(certs) == 0:
			c.report(e.Path, "client certificate %s is not in the kit", u.User.Cert)
		case !hasKeyOf(certs[0], key):
			c.report(e.Path, "client certificate and key do not match")
		default:
			if inside {
				c.checkDates(e.Path, certs)
			}
			c.checkKubelet(e.Path, certs[0])
		}
	}
}

// checkKubelet reports a kubelet that cannot start, and so starts no static pod either.
func (c *checker) checkKubelet(config string, cert *x509.Certificate) {
	if c.now.After(cert.NotAfter) && slices.Contains(c.filesOf("kubelet", "kubeconfig"), config) &&
		len(c.filesOf("kubelet", "bootstrap-kubeconfig")) == 0 {
		c.report(config, "the kubelet does not start with an expired certificate")
	}
}

// credential returns the content of a file that a kubeconfig names or contains.
func (c *checker) credential(config, file, data string) (text []byte, inside bool) {
	if data != "" {
		text, _ = base64.StdEncoding.DecodeString(data)
		return text, true
	}
	if !path.IsAbs(file) {
		file = path.Join(path.Dir(config), file)
	}
	return c.content(file), false
}

// content returns a file's content, also if its path is a link.
func (k *Kit) content(name string) []byte {
	for range maxLinks {
		e := k.Find(path.Clean(name))
		if e == nil || e.Target == "" {
			if e == nil {
				return nil
			}
			return e.Data
		}
		if name = e.Target; !path.IsAbs(name) {
			name = path.Join(path.Dir(e.Path), name)
		}
	}
	return nil
}

// hasKeyOf reports whether a PEM text has the key of a certificate.
func hasKeyOf(cert *x509.Certificate, key []byte) bool {
	return slices.Contains(PublicKeys(key), string(cert.RawSubjectPublicKeyInfo))
}

// workload has the files in the settings of one program, by flag.
type workload struct {
	name, program string
	files         map[string][]string
}

func (k *Kit) workloads() (all []workload) {
	for _, u := range k.Uses { // sorted
		if n := len(all); n == 0 || all[n-1].name != u.Workload || all[n-1].program != u.Program {
			all = append(all, workload{u.Workload, u.Program, map[string][]string{}})
		}
		files := all[len(all)-1].files
		files[u.Flag] = append(files[u.Flag], u.Path)
	}
	return all
}

// keyFlag returns the flag with the key of a certificate's flag, or "".
func keyFlag(cert string) string {
	switch {
	case cert == "tls-cert-file":
		return "tls-private-key-file"
	case cert == "kubelet-client-certificate":
		return "kubelet-client-key"
	case strings.HasSuffix(cert, "cert-file"), strings.HasSuffix(cert, "-certfile"):
		at := strings.LastIndex(cert, "cert")
		return cert[:at] + "key" + cert[at+len("cert"):]
	}
	return ""
}

// checkPairs checks that the certificates of a program have their keys. That of an authority can be missing.
func (c *checker) checkPairs(w workload) {
	for cert, files := range w.files {
		keys := w.files[keyFlag(cert)]
		if len(keys) == 0 || c.Find(keys[0]) == nil {
			continue
		}
		certs := Certificates(c.content(files[0]))
		if len(certs) == 0 {
			c.report(files[0], "contains no certificate (%s --%s)", w.program, cert)
		} else if !hasKeyOf(certs[0], c.content(keys[0])) {
			c.report(files[0], "does not match its key %s (%s --%s)", keys[0], w.program, cert)
		}
	}
}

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
