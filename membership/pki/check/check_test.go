package check

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/certs"
)

func fileWith(text string) File { return File{Path: "file", Data: []byte(text)} }

func judgeOne(r Role) Result { return Judge([]Role{r}, time.Now())[0] }

func roleOf(k Kind, c *forge.Cert, v Verifier) Role {
	return Role{Kind: k, File: fileWith(c.PEM()), Key: fileWith(c.KeyPEM()), Verifiers: []Verifier{v}}
}

// TestJudge covers what the comparison with etcd cannot see: warnings, days and advice.
func TestJudge(t *testing.T) {
	old := forge.New("ca", nil, forge.CA, forge.Days(-9, -2))
	renewed := forge.New("ca", nil, forge.CA, forge.WithKey(old.Key), forge.Days(-1, 5))
	leaf, both := forge.New("leaf", old, forge.For("*.test")), fileWith(old.PEM()+renewed.PEM())
	pinned, stale := roleOf(Server, leaf, Verifier{}), roleOf(Server, leaf, Verifier{})
	pinned.Ciphers = []string{"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"}
	stale.Probes = []*Probe{{
		Asked: true, Outcome: Accepted, Served: []*x509.Certificate{forge.New("leaf", old,
			forge.Days(-1, 40)).Certificate},
	}}
	orphan := roleOf(Client, leaf, Verifier{CA: fileWith(old.PEM())})
	from := func(name string) Role {
		return roleOf(Client, leaf, Verifier{Sources: []Source{{IP: "10.0.0.1", Names: []string{name}}}})
	}
	for name, c := range map[string]struct {
		role        Role
		state, next string
		days        int
	}{
		"expired CA":     {orphan, "fails", "tls recover", -2},
		"renewed CA":     {roleOf(Client, leaf, Verifier{CA: both}), "critical", "tls rotate ca", 5},
		"its bundle":     {Role{Kind: Bundle, File: both}, "critical", "tls rotate ca", 5},
		"pinned ciphers": {pinned, "warning", "add TLS_ECDHE_ECDSA", 100},
		"another served": {stale, "warning", "restart", 40},
		"wildcard":       {from("a.b.test"), "ok", "", 100},
		"another domain": {from("atest"), "fails", "steward tls", 100},
	} {
		r, next := judgeOne(c.role), ""
		for _, p := range r.Problems {
			next = p.Next.String()
		}
		if r.State != c.state || *r.DaysLeft != c.days || len(r.Problems) > 1 ||
			!strings.Contains(next, c.next) {
			t.Errorf("%s: %s, %d days, %+v", name, r.State, *r.DaysLeft, r.Problems)
		}
	}
	bundle := []*x509.Certificate{
		old.Certificate, renewed.Certificate,
		forge.New("ca", nil, forge.CA).Certificate,
	}
	if !Superseded(bundle[0], bundle) || Superseded(bundle[1], bundle) {
		t.Error("only a CA of the same key supersedes another")
	}
}

func TestAnonymousClients(t *testing.T) {
	p := &Probe{Outcome: Accepted, Served: []*x509.Certificate{forge.New("leaf", nil).Certificate}}
	r := judgeOne(Role{Kind: Endpoint, Probes: []*Probe{p}})
	if r.State != "ok" || len(r.Problems) != 1 || r.Problems[0].Code != "anonymous" {
		t.Errorf("%+v", r)
	}
}

// TestRepairs types the commands that are advised for damaged CA files.
func TestRepairs(t *testing.T) {
	dir, a, b := t.TempDir(), forge.New("a", nil, forge.CA).PEM(), forge.New("b", nil, forge.CA).PEM()
	for _, text := range []string{forge.BOM + a + forge.BOM + b, strings.TrimSpace(a) + b} {
		fixture.Put(t, dir, "file", text)
		r := judgeOne(Role{Kind: Bundle, File: fileWith(text)})
		cmd := exec.Command("sh", "-c", r.Problems[0].Next.String()+"; cat file")
		cmd.Dir = dir
		if out, err := cmd.Output(); string(out) != a+b {
			t.Errorf("%s: %v\n%s", cmd, err, out)
		}
	}
}

// FuzzFiles uses any bytes as each kind of file, and compares the result with etcd's own loaders.
func FuzzFiles(f *testing.F) {
	ca := forge.New("ca", nil, forge.CA)
	leaf, path := forge.New("leaf", ca), filepath.Join(f.TempDir(), "file")
	for _, seed := range []string{
		"", ca.PEM(), forge.BOM + ca.PEM(), leaf.PEM() + ca.PEM() + leaf.KeyPEM(), leaf.EncryptedKeyPEM(),
		string(leaf.Raw), string(ca.Revoke(leaf)), forge.Block("X509 CRL", ca.Revoke(leaf)),
		string(ca.RawSubject),
	} {
		for kind := range Endpoint {
			f.Add([]byte(seed), byte(kind))
		}
	}
	leafFile, intact := fileWith(leaf.PEM()), Verifier{CA: fileWith(ca.PEM())}
	f.Fuzz(func(t *testing.T, data []byte, which byte) {
		_ = os.Remove(path) // ext4 flushes a file that is overwritten
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		pool, err := tlsutil.NewCertPool([]string{path})
		if loaded, stray := Load(data); (stray == nil) != (err == nil) || err == nil &&
			!pool.Equal(certs.Pool(loaded...)) {
			t.Errorf("%d certificates, %v; etcd: %v", len(loaded), stray, err)
		}
		file := fileWith(string(data))
		if _, err := tls.X509KeyPair(data, data); err != nil &&
			!judgeOne(Role{File: file, Key: file}).Fails() {
			t.Errorf("not reported: %v", err)
		}
		probe := &Probe{
			Outcome: Accepted, Served: []*x509.Certificate{leaf.Certificate}, Asked: true,
			Trusted: [][]byte{data},
		}
		both, wrapped := []Verifier{{CA: file, CRL: file}, intact}, fileWith(forge.Block("CERTIFICATE", data))
		judgeAs := func(kind Kind, own File, verifiers []Verifier) {
			judgeOne(Role{Kind: kind, File: own, Key: file, Probes: []*Probe{probe}, Verifiers: verifiers})
		}
		// Signatures are slow, and that of the intact leaf by the intact CA does not depend on the input.
		kind := Kind(which) % Endpoint
		judgeAs(kind, file, both)
		judgeAs(kind, wrapped, both)
		judgeAs(kind, leafFile, both[:1])
		judgeAs(Endpoint, File{}, both[:1]) // it has no file
	})
}

func TestBundleFromTheFuture(t *testing.T) {
	r := Role{Kind: Bundle, File: fileWith(forge.New("ca", nil, forge.CA).PEM())}
	r.Started = time.Now().Add(-time.Hour)
	for offset, want := range map[time.Duration]string{-time.Minute: "warning", time.Hour: "ok"} {
		if r.File.Modified = time.Now().Add(offset); judgeOne(r).State != want {
			t.Errorf("modified in %v: %+v", offset, judgeOne(r).Problems)
		}
	}
}
