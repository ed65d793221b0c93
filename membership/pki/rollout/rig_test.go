package rollout

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
)

func TestMain(m *testing.M) {
	lab.RunAtOnce(4)
	m.Run()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A shape is how a cluster is set up.
type shape struct {
	version string // "" means 3.6
	members int    // 0 means 3
	// client and peer are the CAs of the two sides; nil means plaintext, unless the settings have auto-TLS.
	client, peer *pki.Authority
	settings     Settings
	// spaced gives each peer port 2380 of a loopback address of its own, so that the next port is free.
	spaced bool
}

// masters are machines that are directories, with a running cluster.
type masters struct {
	t       *testing.T
	dir     string // has the store, the journals and the logs
	names   []string
	hosts   map[string]dirhost.Host
	clients []string // URLs, before any plan
	peers   []string
	plans   int
}

func newCA(name string) *pki.Authority { return must(pki.NewAuthority(name, "", time.Now(), 0)) }

// issue returns a pair for loopback.
func issue(ca *pki.Authority, name string) (cert, key []byte) {
	signer := must(pki.NewKey(""))
	csr := must(pki.Profile{CommonName: name, Server: true, Hosts: []string{"127.0.0.1"}}.Request(signer))
	return pki.EncodeCertificates(must(ca.Sign(csr, time.Now(), 0))...), must(pki.EncodeKey(signer))
}

// clientOf returns a client with a certificate from the first CA, which trusts all of them.
func clientOf(cas ...*pki.Authority) *tls.Config {
	conf := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	pair := must(tls.X509KeyPair(issue(cas[0], "root")))
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &pair,
			nil
	}
	for _, ca := range cas {
		conf.RootCAs.AddCert(ca.Cert)
	}
	return conf
}

func newMasters(t *testing.T, s shape) *masters {
	t.Helper()
	lab.SkipShort(t)
	m := &masters{t: t, dir: t.TempDir(), hosts: map[string]dirhost.Host{}}
	url := func(ca *pki.Authority, auto string) string {
		if ca != nil || s.settings[auto] != "" {
			return "https://" + lab.FreeAddr(t)
		}
		return "http://" + lab.FreeAddr(t)
	}
	var peers, initial []string
	for i := range cmp.Or(s.members, 3) {
		m.names, m.clients = append(m.names, fmt.Sprint("m", i+1)), append(m.clients, url(s.client,
			"auto-tls"))
		peers = append(peers, url(s.peer, "peer-auto-tls"))
		if s.spaced {
			unique := netip.MustParseAddrPort(lab.FreeAddr(t)).Port()
			peers[i] = fmt.Sprintf("http://127.1.%d.%d:2380", unique>>8, unique&0xff)
		}
		initial = append(initial, m.names[i]+"="+peers[i])
	}
	m.peers = peers
	for i, name := range m.names {
		h := dirhost.New(t, name, lab.Tool(t, "etcd-"+cmp.Or(s.version, "3.6")), "")
		settings := Settings{
			"name": name, "data-dir": "/var/lib/etcd", "initial-cluster": strings.Join(initial, ","),
			"listen-peer-urls": peers[i], "initial-advertise-peer-urls": peers[i],
			"listen-client-urls": m.clients[i], "advertise-client-urls": m.clients[i],
			"election-timeout": "5000", // a stall beside other tests must not cause an election
			// Nor must it close peer connections, which would drop the forwarded writes in them.
			"raft-read-timeout": "1m", "raft-write-timeout": "1m",
		}
		certify(t, h.Root, settings, "", s.client)
		certify(t, h.Root, settings, "peer-", s.peer)
		maps.Copy(settings, s.settings)
		var env strings.Builder
		for _, flag := range slices.Sorted(maps.Keys(settings)) {
			fmt.Fprintf(&env, "%s=%s\n", conf.FlagVariable(flag), settings[flag])
		}
		fixture.Put(t, h.Root, "etc/etcd.env", env.String())
		fixture.Put(t, h.Root, "etc/hostname", name+"\n")
		fixture.Put(t, h.Root, "var/lib/.keep", "")
		h.Instead = map[string]string{}
		m.hosts[name] = h
		m.control(name, control.VerbBegin)
	}
	m.healthy()
	return m
}

func certify(t *testing.T, root string, s Settings, prefix string, ca *pki.Authority) {
	if ca == nil {
		return
	}
	cert, key := issue(ca, prefix+s["name"])
	for flag, text := range map[string][]byte{
		"cert": cert, "key": key, "trusted-ca": pki.EncodeCertificates(ca.Cert),
	} {
		file := "etc/etcd/pki/" + prefix + flag + ".pem"
		fixture.Put(t, root, file, string(text))
		s[prefix+flag+"-file"] = "/" + file
	}
	s[prefix+"client-cert-auth"] = "true"
}

func (m *masters) control(name string, verb control.Verb) {
	m.t.Helper()
	if err := m.hosts[name].Do(m.t.Context(), verb, "etcd.service"); err != nil {
		m.t.Fatal(err)
	}
}

// healthy waits until all members follow a leader, and returns the view.
func (m *masters) healthy() (v *probe.View) {
	m.t.Helper()
	lab.Eventually(m.t, time.Minute, "all members are healthy", func() (err error) {
		site := newSite(m.hosts["m1"], m.password(), m.t.Logf)
		if v, err = site.Survey(m.t.Context(), true, probe.Options{}); err == nil {
			_, _, err = membership.Origin{View: v}.Healthy()
		}
		return err
	})
	return v
}

// password is that of the user root, if the test has written one.
func (m *masters) password() string {
	text, _ := os.ReadFile(filepath.Join(m.dir, "password"))
	return string(text)
}

// config returns that of a stock client of all members, with TLS unless conf is nil.
func (m *masters) config(conf *tls.Config) clientv3.Config {
	urls := slices.Clone(m.clients)
	for i := range urls {
		if conf != nil {
			urls[i] = HTTPS(urls[i])
		}
	}
	return clientv3.Config{Endpoints: urls, TLS: conf, Logger: zap.NewNop()}
}

// needQuietMoves skips a test that counts failed writes if steward cannot delay them while the leader moves.
func (m *masters) needQuietMoves() {
	m.t.Helper()
	if len(m.names) > 1 {
		lab.NeedRoot(m.t) // for nftables
	}
}

// write starts a client that is not ours.
func (m *masters) write(prefix string, conf *tls.Config) *load.Writer {
	m.t.Helper()
	m.needQuietMoves()
	w := load.Start(m.t, m.config(conf), load.Options{Prefix: prefix, Rate: 20})
	w.Await(m.t, 1)
	return w
}

// knock connects to all members again and again until it is stopped, unlike a client that backs off.
func (m *masters) knock(conf *tls.Config) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	a := probe.Access{TLS: conf}.Credentials()
	var done sync.WaitGroup
	for _, url := range m.clients {
		done.Go(func() {
			for wait.Sleep(ctx, 100*time.Millisecond) == nil {
				_, _ = a.Handshake(ctx, must(a.Parse(url)))
			}
		})
	}
	return func() {
		cancel()
		done.Wait()
	}
}

// checkWrites fails the test if a write has failed or was lost.
func (m *masters) checkWrites(r load.Report, conf *tls.Config) {
	m.t.Helper()
	client := must(clientv3.New(m.config(conf)))
	defer func() { _ = client.Close() }()
	m.t.Log(r)
	if lost := r.Lost(m.t, client); len(r.Failed) > 0 || len(lost) > 0 {
		m.t.Errorf("%s; lost: %v", r, lost)
	}
}

// accepts fails the test unless all members accept a client, or all reject it.
func (m *masters) accepts(want bool, who string, conf *tls.Config) {
	m.t.Helper()
	a := probe.Access{Endpoints: m.clients, TLS: conf, Timeout: time.Minute}
	for _, url := range m.config(conf).Endpoints {
		if conf == nil {
			url = strings.Replace(url, "https:", "http:", 1)
		}
		conn, err := probe.DialURL(context.Background(), a, url, 0)
		if err == nil {
			_ = conn.Close()
		}
		if want != (err == nil) {
			m.t.Errorf("%s accepts %s: %t, want %t (%v)", url, who, err == nil, want, err)
		}
	}
}

// files returns the files in /etc of all machines, without those that plans keep, and the members' URLs.
func (m *masters) files() map[string]string {
	m.t.Helper()
	all := map[string]string{}
	for name, h := range m.hosts {
		root := os.DirFS(h.Root)
		if err := fs.WalkDir(root, "etc", func(file string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() && !strings.Contains(file, ".steward-") && !strings.Contains(file,
				".undone-") {
				all[name+"/"+file] = d.Type().String() + string(must(fs.ReadFile(root, file)))
			}
			return err
		}); err != nil {
			m.t.Fatal(err)
		}
	}
	for _, member := range m.healthy().Agreed().Members {
		all[member.Name] = fmt.Sprint(member.PeerURLs, member.ClientURLs)
	}
	return all
}
