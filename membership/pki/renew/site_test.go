package renew

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/membership/pki"
)

// wantResult wants a refusal with a text in it or in its hint, or no error for "".
func wantResult(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && (fail.ExitCode(err) != fail.Unsafe ||
		fail.AdviceOf(err).IsZero() || !strings.Contains(err.Error()+fail.AdviceOf(err).String(), want)) {
		t.Fatalf("got %v (hint: %s), want %q", err, fail.AdviceOf(err).String(), want)
	}
}

type edit = func(*x509.Certificate)

func unchanged(*x509.Certificate) {}

func expire(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }

func certify(ca *pki.Authority, key crypto.PublicKey, change edit) *x509.Certificate {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: "m1"}, IPAddresses: []net.IP{net.ParseIP("fd00::1")}, PublicKey: key,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		BasicConstraintsValid: true,
	}
	change(c)
	parent := ca.Cert
	if parent == nil {
		parent = c
	}
	return must(x509.ParseCertificate(
		must(x509.CreateCertificate(rand.Reader, c, parent, c.PublicKey, ca.Key))))
}

func newCA(name string, above *pki.Authority, change edit) *pki.Authority {
	ca := &pki.Authority{Key: must(pki.NewKey(""))}
	if above == nil {
		above = ca
	}
	ca.Cert = certify(above, ca.Key.Public(), func(c *x509.Certificate) {
		c.Subject.CommonName, c.IsCA = name, true
		change(c)
	})
	return ca
}

func text(all ...*x509.Certificate) string { return string(pki.EncodeCertificates(all...)) }

// member is a machine in a directory with a server's, a peer's and an administrator's pair.
type member struct {
	*testing.T
	root string
}

const pkiDir = "/etc/etcd/pki/"

func newMember(t *testing.T, ca *pki.Authority, change edit, url string) member {
	m := member{t, t.TempDir()}
	fixture.Put(t, m.root, "/etc/hostname", "m1\n")
	fixture.Put(t, m.root, "/etc/systemd/system/etcd.service",
		strings.NewReplacer("@", pkiDir, "URL", url).Replace(
			"[Service]\nExecStart=/usr/bin/etcd --name m1 --initial-cluster m1=URL "+
				"--advertise-client-urls URL "+
				"--initial-advertise-peer-urls URL --cert-file @server.crt --key-file @server.key "+
				"--peer-cert-file @peer.crt --peer-key-file @peer.key --trusted-ca-file @ca.crt "+
				"--peer-trusted-ca-file @ca.crt\n"))
	m.put("ca.crt", text(ca.Cert))
	for _, name := range []string{"server", "peer", "client"} {
		key := must(pki.NewKey(""))
		m.put(name+".key", string(must(pki.EncodeKey(key))))
		m.put(name+".crt", text(certify(ca, key.Public(), change)))
	}
	return m
}

const nowhere = "https://127.0.0.1:1"

func (m member) put(name, content string) { fixture.Put(m.T, m.root, pkiDir+name, content) }

func (m member) open() *Site { return must(OpenSite(host.Detect(m.root), "", noDaemon, m.Logf)) }

// answer signs the request of a role, and returns the site after it has taken the answer.
func (m member) answer(role string, sign func(crypto.PublicKey) string) (*Site, error) {
	dir := m.TempDir()
	must(m.open().WriteRequests(m.Context(), dir, nil, nil))
	file := must(m.open().WriteRequests(m.Context(), dir, []string{role}, nil))[0].File
	fixture.Put(m.T, dir, "answer", sign(must(pki.ParseRequest(must(os.ReadFile(file)))).PublicKey))
	s := m.open()
	return s, s.Take(m.Context(), must(ReadAnswers([]string{dir})), nil, nil)
}

func TestAnswers(t *testing.T) {
	ca, namesake := newCA("ca", nil, unchanged), newCA("ca", nil, unchanged)
	second, middle := newCA("b", nil, unchanged), newCA("middle", ca, unchanged)
	for name, c := range map[string]struct {
		by           *pki.Authority
		change       edit
		before, want string
	}{
		"BOM":                  {ca, unchanged, "\ufeff", ""},
		"chain in reverse":     {middle, unchanged, text(ca.Cert, middle.Cert), ""},
		"missing intermediate": {middle, unchanged, "", "pass the intermediates"},
		"CA of the same name":  {namesake, unchanged, text(namesake.Cert), "not trusted"},
		"other CA of a bundle": {second, unchanged, "", "tls rotate ca"},
		"expired":              {ca, expire, "", "expired on"},
		"not yet valid":        {ca, func(c *x509.Certificate) { c.NotBefore = c.NotAfter }, "", "clocks"},
		"lost address":         {ca, func(c *x509.Certificate) { c.IPAddresses = nil }, "", "for fd00::1"},
		"other name":           {ca, func(c *x509.Certificate) { c.Subject.CommonName = "x" }, "", `want "m1"`},
		"a CA":                 {ca, func(c *x509.Certificate) { c.IsCA = true }, "", "is a CA"},
		"other key": {ca, func(c *x509.Certificate) {
			c.PublicKey = ca.Key.Public()
		}, "", "matches"},
		"serverAuth only": {ca, func(c *x509.Certificate) {
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		}, "", "lacks the usage clientAuth"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMember(t, ca, unchanged, nowhere)
			m.put("ca.crt", text(ca.Cert, second.Cert))
			want := m.open().pairs[1].present
			var leaf *x509.Certificate
			s, err := m.answer("peer", func(key crypto.PublicKey) string {
				leaf = certify(c.by, key, c.change)
				return c.before + text(leaf)
			})
			if wantResult(t, err, c.want); err == nil {
				if want[0] = leaf; c.by == middle {
					want = append(want, middle.Cert)
				}
				wantResult(t, s.Install(t.Context()), "")
			}
			if string(must(os.ReadFile(m.root+pkiDir+"peer.crt"))) != text(want...) {
				t.Error("peer.crt has another chain")
			}
		})
	}
}

// Only the running etcd knows that a serial number is revoked, and which files it really reads.
func TestRunningEtcdIsAsked(t *testing.T) {
	crl := t.TempDir() + "/crl"
	signer := newCA("crl", nil, func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCRLSign })
	fixture.Put(t, "/", crl, string(must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), NextUpdate: time.Now(),
		RevokedCertificateEntries: []x509.RevocationListEntry{
			{SerialNumber: big.NewInt(13), RevocationTime: time.Now()},
		},
	}, signer.Cert, signer.Key))))
	c := lab.StartEtcd(t, lab.EtcdOptions{TLS: true, ExtraArgs: []string{"--client-crl-file", crl}})
	ca := &pki.Authority{Cert: must(readPEMOrDER(c.CA.File))[0]}
	ca.Key = must(pki.ParseKey([]byte(c.CA.KeyPEM(t))))
	m := newMember(t, ca, unchanged, c.Endpoint(0))
	for serial, want := range map[int64]string{12: "", 13: "rejects"} {
		s := must(m.answer("admin", func(key crypto.PublicKey) string {
			return text(certify(ca, key, func(c *x509.Certificate) { c.SerialNumber = big.NewInt(serial) }))
		}))
		wantResult(t, s.CheckAccepted(t.Context()), want)
	}
	if _, err := m.open().VerifyServed(t.Context()); err == nil {
		t.Error("an etcd that serves other files passed")
	}
}

func TestRecoverSignsOnlyItsOwn(t *testing.T) {
	ca, other := newCA("ca", nil, expire), newCA("ca", nil, unchanged)
	m := newMember(t, ca, expire, nowhere)
	r := must(Recover(t.Context(), m.open()))
	wantResult(t, r.Sign(t.Context(), other, 0), "does not belong to CA")
	wantResult(t, r.TakeAnswers(t.Context(), &Answers{CAs: other.Certificates()}), "matches")
	m.put("client.crt", text(certify(other, other.Key.Public(), expire))) // forged by etcd's user
	r = must(Recover(t.Context(), m.open()))
	wantResult(t, r.Sign(t.Context(), ca, 0), "")
	wantResult(t, r.Install(t.Context()), "")
	r = must(Recover(t.Context(), m.open()))
	bundle := r.bundles[pkiDir+"ca.crt"]
	if !slices.Equal(r.Due(), []string{pkiDir + "client.crt"}) ||
		len(bundle) != 2 || !bundle[1].Equal(ca.Cert) {
		t.Errorf("due: %v; %d CAs", r.Due(), len(bundle))
	}
}

func TestRecoverDistrustsTheClock(t *testing.T) {
	yesterday := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(-24*time.Hour).UTC().Format(http.TimeFormat))
	}))
	defer yesterday.Close()
	ca := newCA("ca", nil, unchanged)
	_, err := Recover(t.Context(), newMember(t, ca, expire, yesterday.URL).open())
	wantResult(t, err, "clock")
	early := func(c *x509.Certificate) { c.NotBefore = c.NotAfter }
	_, err = Recover(t.Context(), newMember(t, ca, early, nowhere).open())
	wantResult(t, err, "not valid before")
}

func TestMajorityFirst(t *testing.T) {
	v := Survey{
		{Name: "learner", Learner: true, State: MemberExpired},
		{Learner: true, State: MemberValid},
		{Name: "down", State: MemberUnreachable},
		{State: MemberValid},
		{Name: "next", State: MemberRejecting},
	}
	if left := v.Remaining(); v.Lacking() != 1 || left[0].Name != "next" || left[1].Name != "down" {
		t.Errorf("%d lacking; remaining: %v", v.Lacking(), left)
	}
}

func TestRecoverRefusesAPlantedCertificate(t *testing.T) {
	ca := newCA("ca", nil, unchanged)
	m := newMember(t, ca, expire, nowhere)
	m.put("server.crt", text(certify(ca, ca.Key.Public(), expire)))
	wantResult(t, os.Chmod(m.root+pkiDir, 0o777), "")
	wantResult(t, must(Recover(t.Context(), m.open())).Sign(t.Context(), ca, 0), "--trust-subject")
	_, err := m.open().WriteRequests(t.Context(), t.TempDir(), nil, nil)
	wantResult(t, err, "--trust-subject")
}

func TestMissingCertificateOfAnExpiredCA(t *testing.T) {
	ca := newCA("ca", nil, expire)
	m := newMember(t, ca, expire, nowhere)
	wantResult(t, os.Remove(m.root+pkiDir+"peer.crt"), "")
	r := must(Recover(t.Context(), m.open()))
	wantResult(t, r.Sign(t.Context(), ca, 0), "")
	wantResult(t, r.Install(t.Context()), "")
	if s := m.open(); s.Expired() || s.peerPair().present == nil {
		t.Error("the recovery is incomplete")
	}
}

func TestLoneMemberFirst(t *testing.T) {
	own, valid := Member{Own: true, State: MemberValid, Serves: true}, Member{State: MemberValid}
	old, alone := Member{State: MemberRejecting, Serves: true}, Member{State: MemberRejecting}
	for name, c := range map[string]struct {
		voters Survey
		first  int
	}{
		"needed":         {Survey{own, old, alone}, 1},
		"needed of five": {Survey{own, old, old, valid, alone}, 1},
		"spare":          {Survey{own, old, old, old, alone}, 0},
		"no quorum":      {Survey{own, alone, alone}, 0},
		"alone itself":   {Survey{{Own: true, State: MemberValid}, old, alone}, 0},
		"unavoidable":    {Survey{own, old, old, alone}, 0},
	} {
		if got := c.voters.recoverFirst(); len(got) != c.first {
			t.Errorf("%s: %v", name, got)
		}
	}
}
