package check

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"etcd-steward/integration/forge"
)

// A grower makes random trees of certificates below one set of roots. Each fault is rare, so that about
// half of all roles work.
type grower struct {
	*rand.Rand
	roots   []*forge.Cert // the first one has no fault
	issued  []*forge.Cert // of the present tree
	parsing bool          // only files that parse
}

var (
	expired, future = forge.Days(-9, -2), forge.Days(1, 9)
	loopback        = forge.For("127.0.0.1", "::1", "etcd.test")
	serverOnly      = forge.Usages(x509.ExtKeyUsageServerAuth)
	clientOnly      = forge.Usages(x509.ExtKeyUsageClientAuth)
	caQuirks        = []forge.Edit{
		expired, future, serverOnly, clientOnly, signWithSHA1,
		func(c *forge.Cert) { c.IsCA = false },
		func(c *forge.Cert) { c.MaxPathLenZero = true },
		func(c *forge.Cert) { c.KeyUsage = x509.KeyUsageDigitalSignature },
		func(c *forge.Cert) { c.PermittedDNSDomains = []string{"example.test"} },
	}
	leafQuirks = sync.OnceValue(func() []forge.Edit {
		return []forge.Edit{
			expired, future, serverOnly, clientOnly, forge.Usages(), forge.Usages(x509.ExtKeyUsageAny),
			signWithSHA1,
			forge.For(), forge.For("10.9.9.9"), forge.For("127.0.0.1"), forge.For("::1"),
			forge.For("localhost"),
			func(c *forge.Cert) { c.Subject.CommonName = "other" },
			func(c *forge.Cert) { c.KeyUsage = x509.KeyUsageContentCommitment },
			forge.WithKey(forge.Must(rsa.GenerateKey(crand.Reader, 1024))),
			forge.WithKey(forge.Must(ecdsa.GenerateKey(elliptic.P224(), crand.Reader))),
			forge.WithKey(forge.Must(ecdsa.GenerateKey(elliptic.P384(), crand.Reader))),
			forge.WithKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))),
		}
	})
)

func signWithSHA1(c *forge.Cert) { c.SignatureAlgorithm = x509.ECDSAWithSHA1 }

func (g *grower) oneIn(n int) bool { return g.IntN(n) == 0 }

// quirk returns one of the edits once in n times.
func (g *grower) quirk(n int, edits []forge.Edit) forge.Edit {
	if g.oneIn(n) {
		return edits[g.IntN(len(edits))]
	}
	return func(*forge.Cert) {}
}

// newGrower makes roots: some of one name, a renewal of one, and an intermediate that serves as a root.
func newGrower(r *rand.Rand) *grower {
	g := &grower{Rand: r, roots: []*forge.Cert{forge.New("root 0", nil, forge.CA)}}
	for range 3 {
		g.roots = append(g.roots, forge.New(fmt.Sprint("root ", g.IntN(3)), nil, forge.CA,
			g.quirk(3, caQuirks)))
	}
	old := g.roots[1]
	g.roots = append(g.roots, forge.New("anchor", g.roots[2], forge.CA),
		forge.New(old.Subject.CommonName, nil, forge.CA, forge.WithKey(old.Key), g.quirk(2, caQuirks[:2])))
	return g
}

// spoil joins PEM blocks, and sometimes does to them what editors and scripts do.
func (g *grower) spoil(n int, blocks []string) string {
	if len(blocks) == 0 || g.parsing || !g.oneIn(n) {
		return strings.Join(blocks, "")
	}
	b := &blocks[g.IntN(len(blocks))]
	*b = []string{
		forge.BOM + *b, strings.TrimSpace(*b), (*b)[:len(*b)/2] + "\n", strings.ReplaceAll(*b, "\n", "\r\n"),
		"# a comment\n" + *b, *b + g.roots[0].KeyPEM(), string(g.roots[0].Raw),
	}[g.IntN(7)]
	return strings.Join(blocks, "")
}

func (g *grower) bundle() string {
	var blocks []string
	for _, i := range g.Perm(len(g.roots)) {
		if !g.oneIn(8) {
			blocks = append(blocks, g.roots[i].PEM())
		}
	}
	return g.spoil(3, blocks)
}

// leaf returns a certificate file and a key file.
func (g *grower) leaf() (cert, key string) {
	issuer := g.roots[g.IntN(len(g.roots))]
	var blocks []string
	for depth := 0; depth < 2 && g.oneIn(3); depth++ {
		issuer = forge.New(fmt.Sprint("intermediate ", depth), issuer, forge.CA, g.quirk(4, caQuirks))
		if g.issued = append(g.issued, issuer); !g.oneIn(8) {
			blocks = append(blocks, issuer.PEM())
		}
	}
	c := forge.New("member", issuer, loopback, g.quirk(3, leafQuirks()), g.quirk(6, leafQuirks()))
	g.issued, blocks, key = append(g.issued, c), append(blocks, c.PEM()), g.spoil(20, []string{c.KeyPEM()})
	if g.parsing || !g.oneIn(20) {
		slices.Reverse(blocks)
	}
	if !g.parsing && g.oneIn(25) {
		key = []string{issuer.KeyPEM(), c.EncryptedKeyPEM()}[g.IntN(2)]
	}
	return g.spoil(12, blocks), key
}

func (g *grower) crl() string {
	der := g.roots[0].Revoke(g.issued[g.IntN(len(g.issued))])
	if g.oneIn(5) {
		return []string{forge.Block("X509 CRL", der), forge.Block("X509 CRL", der), ""}[g.IntN(3)]
	}
	return string(der)
}

// tree returns all files that are read again for each connection.
func (g *grower) tree() map[string]string {
	g.issued = nil
	files := map[string]string{"api-ca.crt": g.bundle()}
	for _, name := range []string{"server", "peer", "api", "admin"} {
		files[name+".crt"], files[name+".key"] = g.leaf()
	}
	files["client.crl"], files["peer.crl"] = g.crl(), g.crl()
	return files
}
