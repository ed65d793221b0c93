package renew

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// A Batch collects the certificates of one CA. Its methods change nothing, except for Write and Install.
type Batch struct {
	CA       *pki.Authority
	Now      time.Time
	Validity time.Duration // 0: a year
	// KeyType and CommonName replace the defaults for clients and future members.
	KeyType    pki.KeyType
	CommonName *string
	// Hosts are further names and addresses.
	Hosts []string
	// Roles limit the certificates of a machine; none means all.
	Roles []certfile.Role
	// TrustSubject copies the subjects that [certfile.Prove] would refuse.
	TrustSubject bool
	// Daemon tells which files stewardd uses.
	Daemon certfile.DaemonClusters
	// Warn reports a check that was not possible.
	Warn func(format string, a ...any)

	// Issued describes the certificates so far.
	Issued []Certificate

	view  probe.View
	files []pki.File
	due   map[string]*x509.Certificate // by file; nil outside of RenewDue
}

// A Certificate describes a certificate of a batch.
type Certificate struct {
	Cert     string    `json:"cert"`
	Key      string    `json:"key,omitempty"`
	CA       string    `json:"ca,omitempty"`
	Subject  string    `json:"subject"`
	Hosts    []string  `json:"hosts,omitempty"`
	Usages   []string  `json:"usages"`
	NotAfter time.Time `json:"not_after"`
	// Kept is the directory with the files that were replaced.
	Kept string `json:"kept,omitempty"`
}

func (b *Batch) recordLeaf(f conf.CertFiles, leaf *x509.Certificate) {
	c := Certificate{
		Cert: f.Cert, Key: f.Key, CA: f.CA, Subject: leaf.Subject.String(), Hosts: pki.HostsOf(leaf),
		NotAfter: leaf.NotAfter,
	}
	for _, usage := range leaf.ExtKeyUsage {
		c.Usages = append(c.Usages, usage.String())
	}
	b.Issued = append(b.Issued, c)
}

// Write writes the files of Client, Requests and Member. It replaces none.
func (b *Batch) Write() error { return pki.WriteFiles(b.files...) }

func (b *Batch) wantsRole(r certfile.Role) bool {
	return len(b.Roles) == 0 || slices.Contains(b.Roles, r)
}

// A credential is a certificate with its key, in memory.
type credential struct {
	tls.Certificate
	certPEM, keyPEM []byte
}

func (b *Batch) newCredential(p pki.Profile, t pki.KeyType) (c credential, err error) {
	key, err := pki.NewKey(t)
	if err != nil {
		return c, err
	}
	csr, err := p.Request(key)
	if err != nil {
		return c, fail.New(fail.Usage, err, "pass --host without a scheme or a port")
	}
	chain, err := b.CA.Sign(csr, b.Now, b.Validity)
	if err != nil {
		return c, err
	}
	c.certPEM = pki.EncodeCertificates(chain...)
	if c.keyPEM, err = pki.EncodeKey(key); err == nil {
		c.Certificate, err = tls.X509KeyPair(c.certPEM, c.keyPEM)
	}
	return c, err
}

func (b *Batch) addFiles(dir string, f conf.CertFiles, c credential, trusted ...*x509.Certificate) {
	f.Cert, f.Key, f.CA = filepath.Join(dir, f.Cert), filepath.Join(dir, f.Key), filepath.Join(dir, f.CA)
	b.recordLeaf(f, c.Leaf)
	b.files = append(b.files, pki.File{Path: f.CA, Data: pki.EncodeCertificates(trusted...)},
		pki.File{Path: f.Key, Data: c.keyPEM, Secret: true}, pki.File{Path: f.Cert, Data: c.certPEM})
}

// fileName matches the names that may become part of a path. Those of members come from the network.
var fileName = regexp.MustCompile(`^\w[\w.@:-]{0,127}$`)

func (b *Batch) commonNameOr(name string) string {
	if b.CommonName != nil {
		return *b.CommonName
	}
	return name
}

// Client adds NAME.crt, NAME.key and ca.crt in a directory.
func (b *Batch) Client(ctx context.Context, name, dir string) error {
	if !fileName.MatchString(name) || name == "ca" {
		return fail.New(fail.Usage, fmt.Errorf("%q cannot be the name of a client's files", name),
			"choose another name, and set the certificate's with --common-name")
	}
	c, err := b.newCredential(pki.Profile{CommonName: b.commonNameOr(name), Hosts: b.Hosts}, b.KeyType)
	if err != nil {
		return err
	}
	// Only a warning: the certificate may be meant for another cluster, or for the time after a rotation.
	for _, h := range handshakes(ctx, b.clientURLs(), c.Certificate) {
		if h.rejected {
			b.Warn("%s does not accept the certificate of %s now", h.url, name)
		}
	}
	// Clients that use OpenSSL need the chain up to its root.
	b.addFiles(dir, conf.CertFiles{Cert: name + ".crt", Key: name + ".key", CA: "ca.crt"}, c,
		b.CA.Certificates()...)
	return nil
}

// Requests adds NAME.crt beside the file NAME.csr, or beside each such file of a directory.
func (b *Batch) Requests(path string) error {
	if st, err := os.Stat(path); err != nil || !st.IsDir() {
		return b.answerRequest(path)
	}
	names, err := rootdir.Names(path)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return filepath.Ext(name) != ".csr" })
	if len(names) == 0 {
		return fail.New(fail.Usage, errors.New("no *.csr file found in "+path), requestHint)
	}
	for _, name := range names {
		if err := b.answerRequest(filepath.Join(path, name)); err != nil {
			return err
		}
	}
	return nil
}

var requestHint = hint.F("`{steward tls csr}` writes the requests of a machine")

// answerRequest keeps a valid answer, so that an interrupted command can be repeated.
func (b *Batch) answerRequest(file string) error {
	text, err := rootdir.ReadNamed(file, rootdir.MaxPEM)
	if err != nil {
		return fail.New(fail.Usage, err, requestHint)
	}
	csr, err := pki.ParseRequest(text)
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("%s: %w", file, err), requestHint)
	}
	answer := strings.TrimSuffix(file, ".csr") + ".crt"
	chain, _ := probe.ReadCertificates(answer)
	if pki.CheckAnswer(csr, chain, []*x509.Certificate{b.CA.Cert}, b.Now) == nil {
		b.Warn("%s already answers its request, and is unchanged", answer)
	} else {
		if chain, err = b.CA.Sign(csr, b.Now, b.Validity); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		b.files = append(b.files, pki.File{Path: answer, Data: pki.EncodeCertificates(chain...)})
	}
	b.recordLeaf(conf.CertFiles{Cert: answer}, chain[0])
	return nil
}
