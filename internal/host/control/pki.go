package control

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// PKI has the paths of a member's certificates. Server and peer can share a pair.
type PKI struct {
	CA       string `json:"ca"`
	Cert     string `json:"cert"`
	Key      string `json:"key"`
	PeerCA   string `json:"peer_ca"`
	PeerCert string `json:"peer_cert"`
	PeerKey  string `json:"peer_key"`
}

func (k PKI) files() []string { return []string{k.CA, k.Cert, k.Key, k.PeerCA, k.PeerCert, k.PeerKey} }

func (k PKI) exists(m *host.Machine) bool {
	return !slices.ContainsFunc(k.files(), func(f string) bool { return !m.Tree().Exists(f) })
}

// sprayPKI is where kubespray puts certificates, and plainPKI where people do.
const sprayPKI = conf.KubesprayCertDir

var plainPKI = []string{conf.PlainCertDir, "/etc/etcd/ssl"}

func pairs(dir, ca, server, serverKey, peer, peerKey string) PKI {
	at := func(name string) string { return path.Join(dir, name) }
	return PKI{
		CA: at(ca), Cert: at(server), Key: at(serverKey), PeerCA: at(ca), PeerCert: at(peer),
		PeerKey: at(peerKey),
	}
}

func conventionalPKI(c conf.CertConvention) PKI {
	return PKI{
		CA: c.Server.CA, Cert: c.Server.Cert, Key: c.Server.Key, PeerCA: c.Peer.CA, PeerCert: c.Peer.Cert,
		PeerKey: c.Peer.Key,
	}
}

func sprayPair(name string) PKI {
	return conventionalPKI(conf.KubesprayCerts(strings.TrimPrefix(name, "member-")))
}

func kubeadmPair() PKI { return conventionalPKI(conf.KubeadmCerts(conf.KubeadmCertDir)) }

// plainPairs are common names of files in a directory for etcd alone.
func plainPairs(dir string) []PKI {
	return []PKI{
		conventionalPKI(conf.PlainCerts(dir)),
		pairs(dir, "ca.pem", "server.pem", "server-key.pem", "peer.pem", "peer-key.pem"),
		pairs(dir, "ca.pem", "etcd.pem", "etcd-key.pem", "etcd.pem", "etcd-key.pem"),
		pairs(dir, "ca.crt", "etcd.crt", "etcd.key", "etcd.crt", "etcd.key"),
	}
}

// findPKI finds the certificates for a new member: where another member has its own, else where kubeadm,
// kubespray or people put them. Certificates in two directories are an error. searched is where it searched,
// the likeliest first.
func findPKI(m *host.Machine, kind host.Kind, t *Template, member string) (found PKI, searched []PKI,
	err error,
) {
	searched = t.pki(m.Hostname, member)
	if kind == host.StaticPod {
		searched = append(searched, kubeadmPair())
	} else {
		searched = append(searched, sprayPair("member-"+m.Hostname))
	}
	for _, k := range searched {
		if k.exists(m) {
			return k, searched, nil
		}
	}
	if kind == host.StaticPod {
		return PKI{}, searched, nil
	}
	var all []PKI // their names do not tell the member
	for _, name := range m.Tree().List(sprayPKI) {
		if stem, ok := strings.CutSuffix(name, ".pem"); ok && strings.HasPrefix(name, "member-") &&
			!strings.HasSuffix(stem, "-key") {
			all = append(all, sprayPair(stem))
		}
	}
	for _, dir := range plainPKI {
		all = append(all, plainPairs(dir)...)
		searched = append(searched, plainPairs(dir)[0])
	}
	all = slices.DeleteFunc(append(all, kubeadmPair()), func(k PKI) bool { return !k.exists(m) })
	switch {
	case len(all) > 1 && all[0].Cert != kubeadmPair().Cert:
		return PKI{}, searched, fail.Refused(fmt.Errorf(
			"this machine has certificates for the new member in more than one place: %s and %s", all[0].Cert,
			all[1].Cert),
			"set the right ones in etcd's configuration (cert-file, peer-cert-file), or remove the others")
	case len(all) == 1:
		return all[0], searched, nil
	}
	return PKI{}, searched, nil
}

// pki returns where this machine would have the template's certificates: with its own names in those of the
// files, and with the same names.
func (t *Template) pki(hostname, member string) []PKI {
	server, peer := t.setting("cert-file"), t.setting("peer-cert-file")
	if server == "" && peer == "" {
		return nil
	}
	ca, peerCA := t.setting("trusted-ca-file"), t.setting("peer-trusted-ca-file")
	k := PKI{
		CA: cmp.Or(ca, peerCA), Cert: server, Key: t.setting("key-file"),
		PeerCA: cmp.Or(peerCA, ca), PeerCert: peer, PeerKey: t.setting("peer-key-file"),
	}
	if server == "" {
		k.CA, k.Cert, k.Key = k.PeerCA, k.PeerCert, k.PeerKey
	}
	if peer == "" {
		k.PeerCA, k.PeerCert, k.PeerKey = k.CA, k.Cert, k.Key
	}
	if slices.ContainsFunc(k.files(), func(f string) bool { return !path.IsAbs(f) || path.Clean(f) != f }) {
		return nil
	}
	own := k
	for _, f := range []*string{&own.Cert, &own.Key, &own.PeerCert, &own.PeerKey} {
		*f = t.rename(*f, hostname, member)
	}
	return slices.Compact([]PKI{own, k})
}

// ErrNoPKI is returned by [CompleteSettings] if certificates are missing. The settings then name their
// likeliest paths.
var ErrNoPKI = errors.New("this machine has no certificates for the new member")

// explainNoPKI returns which certificates are missing, for which names they must be valid, and where they go.
func explainNoPKI(m *host.Machine, searched []PKI, value func(flag string) string) error {
	k := searched[0]
	var missing, dirs, names []string
	for _, f := range k.files() {
		if !m.Tree().Exists(f) && !slices.Contains(missing, f) {
			missing = append(missing, f)
		}
	}
	for _, s := range searched {
		if dir := path.Dir(s.Cert); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, flag := range []string{
		"initial-advertise-peer-urls", "advertise-client-urls", "listen-peer-urls",
		"listen-client-urls",
	} {
		for _, raw := range conf.SplitList(value(flag)) {
			u, err := url.Parse(raw)
			if err == nil && !slices.Contains(append(names, "", "0.0.0.0", "::"), u.Hostname()) {
				names = append(names, u.Hostname())
			}
		}
	}
	pair := fmt.Sprintf("%s (key %s)", k.Cert, k.Key)
	if k.Cert != k.PeerCert {
		pair += fmt.Sprintf(" and %s (key %s)", k.PeerCert, k.PeerKey)
	}
	return fail.Refused(
		fmt.Errorf("%w: missing %s; searched %s", ErrNoPKI,
			strings.Join(missing, ", "), strings.Join(dirs, ", ")),
		hint.F("make the plan on a master that has the CA's key; or bring the CA here as ./etcd-ca, and run `{steward tls issue --host %s}`; or copy the members' CA to %s, and provide %s for those hosts, for server and client use", strings.Join(names, ","), k.CA, pair))
}
