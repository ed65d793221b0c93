package host

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/conf"
)

// ClientTLS names the files of an etcd client. They are read at every handshake, so renewed certificates need
// no restart.
type ClientTLS struct {
	// etcd's CA. Default: detected.
	CA string `yaml:"ca"`
	// The client certificate. Default: detected.
	Cert string `yaml:"cert"`
	// That certificate's key. Default: detected.
	Key string `yaml:"key"`
	// The name in the servers' certificates. Default: the endpoint's host.
	ServerName string `yaml:"server_name"`
}

// CopiedCredentials is the directory of the daemon's credentials where systemd passes none.
const CopiedCredentials = "/run/stewardd-secrets" //nolint:gosec // a directory, no credential

// A DaemonCluster is a cluster of the daemon's configuration file.
type DaemonCluster struct {
	Name      string
	Endpoints []string
	TLS       ClientTLS
}

// ClientSettings has the endpoints and TLS files for an etcd of this machine, from its configuration.
type ClientSettings struct {
	Endpoints []string
	TLS       ClientTLS
	Source    string // file with the endpoints; "" if nothing was found
}

// environmentFiles are etcd's settings as installed by kubespray, Debian and Red Hat. They are read if no
// unit names them.
var environmentFiles = []string{"/etc/etcd.env", "/etc/default/etcd", "/etc/etcd/etcd.conf"}

// FindClientSettings returns how to reach the etcd of that name, or the only one. It returns an error if
// there are several, or none of that name.
func FindClientSettings(m *Machine, name string) (ClientSettings, error) {
	if o := m.Owner; o != nil && o.Endpoint != "" && name == "" {
		return ClientSettings{
			Endpoints: []string{o.Endpoint}, TLS: ClientTLS{CA: o.CA, Cert: o.Cert, Key: o.Key},
			Source: o.Evidence,
		}, nil
	}
	if name == "" && len(m.Etcds) == 0 {
		if f := detectEnvironment(conf.Tree(m.Root)); f.Source != "" || len(m.Missed) == 0 {
			return f, nil
		}
	}
	e, err := m.Etcd(name)
	switch {
	case err == nil:
		f := Reach(m, e)
		if f.Endpoints == nil {
			return f,
				fmt.Errorf("cannot determine the client URLs of %s from files (steward config show says why)",
					e.Name)
		}
		return f, nil
	case fail.ExitCode(err) == fail.Usage, !errors.Is(err, fs.ErrPermission):
		return ClientSettings{}, err
	}
	return ClientSettings{}, nil // its files cannot be read by this user
}

// Reach returns how a client on this machine reaches an etcd.
func Reach(m *Machine, e *Workload) ClientSettings {
	listen := e.Settings["listen-client-urls"]
	f := ClientSettings{Endpoints: nearestURL(strings.Join(e.ClientURLs(), ",")), Source: listen.Source}
	if given := e.Etcdctl["ETCDCTL_ENDPOINTS"]; nearestURL(given.Value) != nil {
		f = ClientSettings{Endpoints: nearestURL(given.Value), Source: given.Source}
	}
	if f.Endpoints == nil {
		f = ClientSettings{Endpoints: nearestURL(e.Value("advertise-client-urls")), Source: e.File()}
	}
	for i, url := range f.Endpoints {
		f.Endpoints[i] = preferHTTPS(e, url)
	}
	if !AllHTTPS(f.Endpoints) {
		return f
	}
	ca := hostFile(e, "trusted-ca-file")
	if e.Kind == StaticPod {
		if ca == "" {
			ca = conf.KubeadmCerts(conf.KubeadmCertDir).Admin.CA
		}
		pair := conf.KubeadmCerts(path.Dir(ca)).Admin
		if path.Dir(ca) == conf.KubeadmCertDir || conf.Tree(m.Root).Exists(pair.Cert) {
			f.TLS = ClientTLS{CA: ca, Cert: pair.Cert, Key: pair.Key}
			return f
		}
	}
	f.TLS = ClientTLS{CA: ca, Cert: hostFile(e, "cert-file"), Key: hostFile(e, "key-file")}
	if cert := hostFile(e, "client-cert-file"); cert != "" { // the server's may lack the usage for clients
		f.TLS.Cert, f.TLS.Key = cert, hostFile(e, "client-key-file")
	}
	f.preferEtcdctl(func(name string) string { return hostPath(e, e.Etcdctl[name].Value) })
	return f
}

// preferHTTPS returns a URL with https if an etcd serves that at the same address, else unchanged.
func preferHTTPS(e *Workload, url string) string {
	secure := strings.Replace(url, "http://", "https://", 1)
	for _, own := range slices.Concat(e.ClientURLs(), e.URLs("advertise-client-urls")) {
		if slices.Contains(nearestURL(own), secure) {
			return secure
		}
	}
	return url
}

// DemandedFiles returns the client files that this machine has for endpoints that demand a certificate: those
// of its etcd there, or of its API server.
func DemandedFiles(m *Machine, endpoints []string) ClientSettings {
	if e := m.EtcdAt(endpoints); e != nil && e.Value("trusted-ca-file") != "" {
		return Reach(m, e)
	}
	for _, w := range m.Part("kube-apiserver") {
		if slices.ContainsFunc(w.EtcdServers(),
			func(url string) bool { return slices.Contains(endpoints, url) }) {
			return ClientSettings{Source: w.File(), TLS: ClientTLS{
				CA: hostFile(w, "etcd-cafile"), Cert: hostFile(w, "etcd-certfile"),
				Key: hostFile(w, "etcd-keyfile"),
			}}
		}
	}
	return ClientSettings{}
}

// hostFile returns the path on this machine of a file that etcd's settings name; "" if it is not there.
func hostFile(e *Workload, setting string) string { return hostPath(e, e.Value(setting)) }

// hostPath returns the path on this machine of a file as etcd sees it; "" if it is not there.
func hostPath(e *Workload, file string) string {
	if file == "" {
		return ""
	}
	outside, err := e.HostPath(file)
	if err != nil {
		return ""
	}
	return outside
}

// preferEtcdctl replaces the server's files, which suit clients on most hosts, by those in etcdctl's
// variables.
func (f *ClientSettings) preferEtcdctl(value func(name string) string) {
	own := conf.EtcdctlCerts(value)
	f.TLS.CA = cmp.Or(own.CA, f.TLS.CA)
	f.TLS.Cert, f.TLS.Key = cmp.Or(own.Cert, f.TLS.Cert), cmp.Or(own.Key, f.TLS.Key)
}

// detectEnvironment reads environmentFiles.
func detectEnvironment(t conf.Tree) ClientSettings {
	for _, file := range environmentFiles {
		text, err := t.Read(file)
		if err != nil {
			continue
		}
		env := map[string]string{}
		for _, a := range conf.EnvFile(text) {
			env[a.Name] = a.Value
		}
		for _, name := range []string{
			"ETCDCTL_ENDPOINTS", "ETCD_LISTEN_CLIENT_URLS",
			"ETCD_ADVERTISE_CLIENT_URLS",
		} {
			endpoints := nearestURL(env[name])
			if endpoints == nil {
				continue
			}
			f := ClientSettings{Endpoints: endpoints, Source: file}
			if AllHTTPS(endpoints) {
				f.TLS = ClientTLS{
					CA: env["ETCD_TRUSTED_CA_FILE"], Cert: env["ETCD_CERT_FILE"],
					Key: env["ETCD_KEY_FILE"],
				}
				f.preferEtcdctl(func(name string) string { return env[name] })
			}
			return f
		}
	}
	return ClientSettings{}
}

// nearestURL returns the URL that suits this machine best, preferably loopback. Wildcard addresses are
// reached on loopback.
func nearestURL(list string) []string {
	var best string
	for url := range strings.SplitSeq(list, ",") {
		url = strings.TrimSpace(url)
		if !strings.HasPrefix(url, "http://") && !strings.HasPrefix(url, "https://") {
			continue
		}
		url = strings.NewReplacer("//0.0.0.0:", "//127.0.0.1:", "//[::]:", "//127.0.0.1:").Replace(url)
		local := strings.Contains(url, "//127.") || strings.Contains(url, "//localhost") ||
			strings.Contains(url, "//[::1]")
		if best == "" || local {
			best = url
		}
		if local {
			break
		}
	}
	if best == "" {
		return nil
	}
	return []string{best}
}

// AllHTTPS reports whether no endpoint is without TLS.
func AllHTTPS(endpoints []string) bool {
	return !slices.ContainsFunc(endpoints, func(e string) bool { return !strings.HasPrefix(e, "https://") })
}
