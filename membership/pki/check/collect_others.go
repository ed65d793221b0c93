package check

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"net"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host"
)

// kubeFiles are the flags of Kubernetes that name certificates. ca names the CA that must have issued one.
var kubeFiles = []struct {
	role          string
	kind          Kind
	cert, key, ca string
}{
	{"kube server", Server, "tls-cert-file", "tls-private-key-file", ""},
	{"kube client", Client, "kubelet-client-certificate", "kubelet-client-key", ""},
	{
		"kube client", Client, "proxy-client-cert-file", "proxy-client-key-file",
		"requestheader-client-ca-file",
	},
	{"kube CA", Bundle, "client-ca-file", "", ""},
	{"kube CA", Bundle, "requestheader-client-ca-file", "", ""},
	{"kube CA", Bundle, "kubelet-certificate-authority", "", ""},
	{"kube CA", Bundle, "root-ca-file", "", ""},
	{"kube CA", Bundle, "cluster-signing-cert-file", "", ""},
}

// addControlPlane adds the certificates of Kubernetes' programs that do not concern etcd.
func (c *collector) addControlPlane() {
	programs := slices.Clone(c.m.Parts)
	if c.m.Kubelet != nil {
		programs = append(programs, *c.m.Kubelet)
	}
	for i := range programs {
		w := &programs[i]
		for _, f := range kubeFiles {
			r := Role{
				Name: f.role, Holder: w.Name, Kind: f.kind, File: c.fileIn(w, f.cert),
				Key:     c.fileIn(w, f.key),
				Foreign: true,
			}
			if r.File.Path == "" || f.kind == Bundle && c.hasRoleAt(r.File.Path) {
				continue
			}
			if ca := c.fileIn(w, cmp.Or(f.ca, "client-ca-file")); f.ca != "" || namesIssuer(ca, r.File) {
				r.Verifiers = []Verifier{{CA: ca}}
			}
			if f.kind == Server && w.Program == "kube-apiserver" {
				r.Probes = c.planProbes(dial{}, "https://"+net.JoinHostPort(
					cmp.Or(w.Value("bind-address"), "127.0.0.1"), cmp.Or(w.Value("secure-port"), "6443")))
			}
			c.addRole(r)
		}
		for _, flag := range []string{"kubeconfig", "authentication-kubeconfig", "authorization-kubeconfig"} {
			// A kubelet has none before its bootstrap.
			if f := c.fileIn(w, flag); f.Path != "" && (f.Err == nil || f.Hidden) {
				c.addKubeconfig(f, w)
			}
		}
	}
}

// Patterns of files that are in use although no readable setting names them, and of those that may be.
var (
	usualFiles = []string{
		"/etc/kubernetes/*.conf", "/etc/kubernetes/pki/*.crt", "/etc/kubernetes/pki/etcd/*.crt",
		"/var/lib/kubelet/pki/*-current.pem",
	}
	spareFiles = []string{
		"/etc/kubernetes/*.kubeconfig", "/etc/kubernetes/ssl/*.pem", "/var/lib/kubernetes/*.pem",
		"/var/lib/kubelet/pki/*.crt", "/var/lib/kube-proxy/kubeconfig*", "/root/.kube/config",
	}
)

// addUnnamed adds the certificates and kubeconfigs that have no role so far.
func (c *collector) addUnnamed(members []*member) {
	patterns := usualFiles
	if c.Thorough {
		patterns = slices.Concat(usualFiles, spareFiles)
		for _, r := range c.roles {
			dir := path.Dir(r.File.Path)
			if strings.Contains(dir, "etcd") && r.Kind != AutoTLS &&
				!slices.Contains(patterns, dir+"/*.pem") {
				patterns = append(patterns, dir+"/*.crt", dir+"/*.pem")
			}
		}
	}
	for _, pattern := range patterns {
		for _, name := range c.m.Tree().Glob(pattern) {
			f, first := c.fileAt(name), len(c.roles)
			known := slices.ContainsFunc(c.roles, func(r Role) bool {
				return r.File.Path == name || r.Key.Path == name || f.Err == nil &&
					bytes.Equal(r.File.Data, f.Data)
			})
			if known || strings.Contains(path.Base(name), "key") || c.addKubeconfig(f, nil) {
				f.Data = nil
			}
			if bytes.Contains(f.Data, []byte("BEGIN CERTIFICATE-")) {
				c.addRole(c.guessRole(f, members))
			}
			for i := range c.roles[first:] {
				c.roles[first+i].Optional = true
			}
		}
	}
}

// guessRole returns the role that the content of a file suggests.
func (c *collector) guessRole(f File, members []*member) Role {
	r := Role{Name: "file", File: f}
	r.Foreign = strings.Contains(f.Path, "kube") && !strings.Contains(f.Path, "etcd")
	certs, _ := Load(f.Data)
	switch {
	case IsCRL(f.Data):
		r.Name, r.Kind = "CRL", CRL
		if len(members) > 0 {
			r.Version = members[0].version
		}
	case len(certs) == 0:
	case !slices.ContainsFunc(certs, func(c *x509.Certificate) bool { return !c.IsCA }):
		r.Name, r.Kind = "CA", Bundle
	default:
		r.Key = c.keyBeside(f)
		for _, e := range members {
			demands, usages := e.demandsOf(clientSide), certs[0].ExtKeyUsage
			if demands != nil && !r.Foreign && namesIssuer(demands[0].CA, f) &&
				(len(usages) == 0 || slices.Contains(usages, x509.ExtKeyUsageClientAuth)) {
				r.Name, r.Kind, r.Verifiers, r.Foreign = "client", Client, demands, true
				break
			}
		}
	}
	return r
}

// keyBeside returns the key of a certificate by the usual names, if there is one.
func (r reader) keyBeside(cert File) File {
	if bytes.Contains(cert.Data, []byte("PRIVATE KEY-")) {
		return cert
	}
	stem := strings.TrimSuffix(cert.Path, path.Ext(cert.Path))
	for _, name := range []string{stem + ".key", stem + "-key.pem"} {
		if r.m.Tree().Exists(name) {
			return r.fileAt(name)
		}
	}
	return File{}
}

// namesIssuer reports whether a bundle has a CA with the name of an issuer in a chain.
func namesIssuer(bundle, chain File) bool {
	authorities, _ := Load(bundle.Data)
	certs, _ := Load(chain.Data)
	return slices.ContainsFunc(certs, func(c *x509.Certificate) bool {
		return slices.ContainsFunc(authorities,
			func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, c.RawIssuer) })
	})
}

// addKubeconfig adds the certificates of a kubeconfig, and reports whether the file is one or may be. w is
// the program that reads it, or nil.
func (c *collector) addKubeconfig(f File, w *host.Workload) bool {
	var doc struct {
		Clusters []struct{ Cluster map[string]any }
		Users    []struct{ User map[string]any }
	}
	if f.Hidden && !c.hasRoleAt(f.Path) {
		c.addRole(Role{Name: "file", File: f})
	}
	if yaml.Unmarshal(f.Data, &doc) != nil || len(doc.Clusters)+len(doc.Users) == 0 {
		return f.Hidden
	}
	addNew := func(r Role) {
		if r.File.Path != "" && !slices.ContainsFunc(c.roles, func(other Role) bool {
			return other.Kind == r.Kind && bytes.Equal(other.File.Data, r.File.Data) &&
				(r.Holder == "" || r.Holder == other.Holder) &&
				(other.File.Path == r.File.Path || r.Kind == Bundle && r.File.Err == nil)
		}) {
			c.addRole(r)
		}
	}
	var ca File
	for _, entry := range doc.Clusters {
		ca = c.credentialOf(f, w, entry.Cluster, "certificate-authority")
		addNew(Role{Name: "kube CA", Kind: Bundle, File: ca, Foreign: true})
	}
	for _, entry := range doc.Users {
		r := Role{
			Name: "kubeconfig", Kind: Client, Foreign: true,
			File: c.credentialOf(f, w, entry.User, "client-certificate"),
			Key:  c.credentialOf(f, w, entry.User, "client-key"),
		}
		// client-go reloads a pair that is in files of its own, but not an embedded one.
		if w != nil && r.File.Path == f.Path {
			r.Holder, r.Started = w.Name, c.startOf(w)
		}
		if len(doc.Clusters) == 1 && namesIssuer(ca, r.File) {
			r.Verifiers = []Verifier{{CA: ca}}
		}
		addNew(r)
	}
	return true
}

// credentialOf returns a file that a kubeconfig contains or names.
func (r reader) credentialOf(config File, w *host.Workload, fields map[string]any,
	name string,
) File {
	if text, _ := fields[name+"-data"].(string); text != "" {
		config.Data, config.Err = base64.StdEncoding.DecodeString(text)
		return config
	}
	file, _ := fields[name].(string)
	if file != "" && !path.IsAbs(file) {
		file = path.Join(path.Dir(config.Path), file)
	} else if file != "" && w != nil {
		outside, _ := w.HostPath(file)
		file = cmp.Or(outside, file)
	}
	return r.fileAt(file)
}
