package certfile

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/membership/pki"
)

// stagedKey ends the name of a staged key in the directory of its tag.
const stagedKey = "new-key"

// Hosts returns the names and addresses that a member's certificates need: those of its URLs, the host name,
// loopback, and the source addresses of its connections to the peer URLs of all members.
func Hosts(m *host.Machine, e *host.Workload, peerURLs []string) []string {
	all := []string{strings.ToLower(m.Hostname), "localhost", "127.0.0.1", "::1"}
	if e != nil {
		for _, flag := range []string{
			"advertise-client-urls", "initial-advertise-peer-urls", "listen-client-urls", "listen-peer-urls",
			"listen-client-http-urls", "listen-metrics-urls",
		} {
			all = append(all, HostsOf(e.URLs(flag))...)
		}
	}
	for _, name := range HostsOf(peerURLs) {
		addresses, _ := address.Resolve(name, address.Lookup)
		for _, to := range addresses {
			from := address.Source(to)
			if from == nil {
				continue
			}
			if all = append(all, from.String()); from.String() == to {
				all = append(all, name) // the member list may have another name than the settings
			}
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool { return name == "" })
}

// HostsOf returns the names and addresses in URLs that a certificate can have.
func HostsOf(urls []string) (all []string) {
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil || !strings.HasPrefix(u.Scheme, "http") {
			continue
		}
		if ip, err := netip.ParseAddr(u.Hostname()); err != nil {
			all = append(all, u.Hostname())
		} else if !ip.IsUnspecified() {
			all = append(all, ip.WithZone("").String())
		}
	}
	return all
}

// Request stages a key under a tag, unless there is one, and returns a signing request for it. The subject,
// the names and the key type of the present certificate are kept. A first certificate satisfies e's allowed
// names and cipher suites. Only servers and peers get the hosts. A key file with other uses is not replaced.
// The pair must come from [Prove].
func Request(m *host.Machine, e *host.Workload, p Pair, hosts []string, tag string,
) (*x509.CertificateRequest, error) {
	profile, err := ProfileOf(m, e, p, hosts)
	if err = cmp.Or(err, p.checkCertificate(profile.Old)); err != nil {
		return nil, err
	}
	key, err := stageKey(m, p, tag, func() ([]byte, error) {
		if profile.Old != nil && sharesKey(m, p) {
			text, err := presentKey(m, p)
			return text, cmp.Or(err, p.checkKey(text))
		}
		key, err := pki.NewKey(keyTypeFor(e, profile.Old))
		if err != nil {
			return nil, err
		}
		return pki.EncodeKey(key)
	})
	if err != nil {
		return nil, err
	}
	return profile.Request(key)
}

// Stage stages an existing key for [Install], unless the tag has one.
func Stage(m *host.Machine, p Pair, key crypto.Signer, tag string) error {
	_, err := stageKey(m, p, tag, func() ([]byte, error) {
		text, err := pki.EncodeKey(key)
		if old, _ := presentKey(m, p); old != nil && !slices.Equal(old, text) && sharesKey(m, p) {
			return nil, fail.Refused(fmt.Errorf("%s has other uses than %s", p.Key, p.Cert),
				hint.F("request a certificate for the present key: {steward tls csr}"))
		}
		return text, err
	})
	return err
}

// Staged returns the key that is staged under a tag, or nil.
func Staged(m *host.Machine, p Pair, tag string) (key crypto.Signer, err error) {
	err = withFiles(m, []string{p.Cert, p.Key}, tag, false, func(s *fileSet) error {
		c, err := s.keptEntry(stagedKey).read()
		if c != nil && err == nil {
			key, err = pki.ParseKey(c.data)
		}
		return err
	})
	return key, err
}

func presentKey(m *host.Machine, p Pair) ([]byte, error) {
	resolved, err := resolvePath(m, p.Key)
	if err != nil {
		return nil, err
	}
	_, text, err := m.Tree().ReadEntry(resolved)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", p.Key, err)
	}
	key, err := pki.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.Key, err)
	}
	return pki.EncodeKey(key)
}

func stageKey(m *host.Machine, p Pair, tag string, create func() ([]byte, error),
) (key crypto.Signer, err error) {
	if err := CheckReplaceable(m, p); err != nil {
		return nil, err
	}
	err = withFiles(m, []string{p.Cert, p.Key}, tag, true, func(s *fileSet) error {
		c, err := s.keptEntry(stagedKey).read()
		if c == nil && err == nil {
			c = ownContent(nil, 0o600)
			if c.data, err = create(); err == nil {
				err = s.keptEntry(stagedKey).write(c)
			}
		}
		if err == nil {
			key, err = pki.ParseKey(c.data)
		}
		return err
	})
	return key, err
}

// ProfileOf returns the profile that [Request] uses. It changes nothing.
func ProfileOf(m *host.Machine, e *host.Workload, p Pair, hosts []string) (pki.Profile, error) {
	profile := pki.Profile{Server: p.Has(Server) || p.Has(Peer)}
	if profile.Server || p.Has(PeerClient) {
		profile.Hosts = slices.Clone(hosts)
	}
	switch chain, err := ReadBundle(m, p.Cert); {
	case err == nil:
		profile.Old = chain[0]
		profile.Server = profile.Server || slices.Contains(chain[0].ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		return profile, nil
	case !errors.Is(err, fs.ErrNotExist):
		return profile, fail.Refused(err,
			hint.F("to continue without its subject and names: {mv %s %[1]s.invalid}", p.Cert))
	}
	for _, r := range p.Roles {
		side := "client"
		if r == Peer || r == PeerClient {
			side = "peer"
		}
		profile.CommonName = cmp.Or(firstOf(e, side+"-cert-allowed-cn"), profile.CommonName,
			r.CommonName(), m.Hostname, "etcd")
		allowed := listOf(e, side+"-cert-allowed-hostname")
		if len(allowed) > 0 &&
			!slices.ContainsFunc(allowed, func(h string) bool { return slices.Contains(profile.Hosts, h) }) {
			profile.Hosts = append(profile.Hosts, allowed[0])
		}
	}
	return profile, nil
}

// CommonName returns the name in the first certificate of a client's role; "" for the roles of etcd itself.
func (r Role) CommonName() string {
	return map[Role]string{
		APIServer: "kube-apiserver-etcd-client", Admin: "kube-etcd-healthcheck-client", Daemon: "stewardd",
	}[r]
}

func listOf(e *host.Workload, flag string) []string {
	if e == nil {
		return nil
	}
	return conf.SplitList(e.Value(flag))
}

func firstOf(e *host.Workload, flag string) string { return cmp.Or(listOf(e, flag)...) }

func keyTypeFor(e *host.Workload, old *x509.Certificate) pki.KeyType {
	if old != nil {
		return pki.KeyTypeOf(old.PublicKey)
	}
	suites := strings.Join(listOf(e, "cipher-suites"), ",")
	if strings.Contains(suites, "_RSA_") && !strings.Contains(suites, "_ECDSA_") {
		return pki.RSA2048
	}
	return ""
}

// sharesKey reports whether a setting uses the key without this certificate: with another one, or to sign the
// tokens of service accounts.
func sharesKey(m *host.Machine, p Pair) bool {
	certFlag := strings.NewReplacer("private-key", "cert", "kubelet-client-key", "kubelet-client-certificate",
		"key", "cert")
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		for flag := range w.Settings {
			if strings.Contains(flag, "key") && namesFile(m, &w, flag, p.Key) &&
				!namesFile(m, &w, certFlag.Replace(flag), p.Cert) {
				return true
			}
		}
		ctl := etcdctlFiles(&w)
		if ctl.Key != "" && sameFile(m, ctl.Key, p.Key) && !sameFile(m, ctl.Cert, p.Cert) {
			return true
		}
	}
	return false
}

func namesFile(m *host.Machine, w *host.Workload, flag, file string) bool {
	outside, err := w.HostPath(w.Value(flag))
	return w.Value(flag) != "" && err == nil && sameFile(m, outside, file)
}

// CheckReplaceable refuses a pair whose readers would not follow a swap. It changes nothing.
func CheckReplaceable(m *host.Machine, p Pair) error {
	cert, errCert := resolvePath(m, p.Cert)
	key, errKey := resolvePath(m, p.Key)
	if err := cmp.Or(m.Refuse(host.Other), errCert, errKey); err != nil {
		return err
	}
	if p.CA != "" && sameFile(m, p.CA, p.Cert) {
		return fail.Refused(fmt.Errorf("%s is both a certificate and its holder's trust bundle", p.Cert),
			"configure a copy of the file as the trust bundle first")
	}
	between, _ := filepath.Rel(path.Dir(cert), path.Dir(key))
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		for _, mount := range w.Mounts {
			if sameFile(m, mount.Host, cert) || sameFile(m, mount.Host, key) {
				return fail.Refused(
					fmt.Errorf("%s mounts the single file %s, and would not see a new one", w.Name,
						mount.Host),
					fmt.Sprintf("mount the directory %s instead, in %s", path.Dir(mount.Host), w.File()))
			}
		}
		certInside, seesCert := w.Inside(p.Cert)
		keyInside, seesKey := w.Inside(p.Key)
		if w.Container && seesCert && seesKey && between != "." &&
			path.Join(path.Dir(certInside), between) != path.Dir(keyInside) {
			return fail.Refused(
				fmt.Errorf("%s mounts %s and its key apart, so one rename cannot swap both", w.Name, p.Cert),
				"keep both files in one directory, and name them in "+w.File())
		}
	}
	return nil
}
