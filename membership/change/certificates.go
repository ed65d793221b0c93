package change

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// requested has a new machine's signing requests, in DER. Their keys never leave it.
type requested struct {
	Requests [][]byte `json:"requests,omitempty"`
}

// signed is the answer. Each list of certificates is in concatenated DER.
type signed struct {
	Chains    [][]byte `json:"chains,omitempty"`
	ClientCAs []byte   `json:"client_cas,omitempty"`
	PeerCAs   []byte   `json:"peer_cas,omitempty"`
}

// futureFiles returns the new member's etcd, and where its certificates belong. No other machine's result
// names a path.
func (l *local) futureFiles() (*host.Workload, certfile.Layout, error) {
	w, err := l.wanted(l.basis, "", l.etcd)
	if err != nil && !errors.Is(err, control.ErrNoPKI) {
		return nil, certfile.Layout{}, err
	}
	layout, err := l.layoutOf(w.etcd)
	return w.etcd, layout, err
}

func (l *local) layoutOf(e *host.Workload) (certfile.Layout, error) {
	layout, err := certfile.Find(l.Machine, e, l.Daemon)
	admin := conf.KubeadmCerts(conf.KubeadmCertDir).Admin
	if _, found := layout.Of(certfile.Admin); !found && layout.Trusted(certfile.Server) == admin.CA {
		layout.Pairs = append(layout.Pairs, // steward and kubeadm expect it
			certfile.Pair{Roles: []certfile.Role{certfile.Admin}, Cert: admin.Cert, Key: admin.Key})
	}
	return layout, err
}

// requestCertificates stages a key for each certificate that does not exist.
func (l *local) requestCertificates(ctx context.Context) error {
	e, layout, err := l.futureFiles()
	if err != nil || !leadsHere(l.basis.Adds.PeerURL) {
		return cmp.Or(l.checkMachine(ctx), err) // with the machine's other problems
	}
	var peers []string
	for _, m := range l.basis.Members {
		peers = append(peers, m.PeerURLs...)
	}
	var out requested
	for _, pair := range layout.Pairs {
		if l.Machine.Tree().Exists(pair.Cert) {
			continue
		}
		if pair, err = certfile.Prove(l.Machine, pair, nil, false); err != nil {
			return err
		}
		csr, err := certfile.Request(l.Machine, e, pair, certfile.Hosts(l.Machine, e, peers), l.Plan.ID)
		if err != nil {
			return err
		}
		out.Requests = append(out.Requests, csr.Raw)
	}
	l.Output = out
	return nil
}

// installCertificates writes the missing bundles, and the certificates for the staged keys.
func (l *local) installCertificates(ctx context.Context) error {
	var answer signed
	if _, err := l.Result(membership.ActionSignCertificates, &answer); err != nil || len(answer.Chains) == 0 {
		return err
	}
	_, layout, err := l.futureFiles()
	if err != nil {
		return err
	}
	if err := errors.Join(l.installBundle(layout.Trusted(certfile.Server), answer.ClientCAs),
		l.installBundle(layout.Trusted(certfile.Peer), answer.PeerCAs)); err != nil {
		return err
	}
	for _, pair := range layout.Pairs {
		if err := l.installPair(ctx, pair, answer.Chains); err != nil {
			return err
		}
	}
	if l.site.Certified == nil {
		return nil
	}
	return l.site.Certified()
}

func (l *local) installBundle(file string, der []byte) error {
	if file == "" || l.Machine.Tree().Exists(file) {
		return nil
	}
	cas, err := x509.ParseCertificates(der)
	if err != nil {
		return fmt.Errorf("read the CAs for %s: %w", file, err)
	}
	return certfile.WriteBundle(l.Machine, file, cas, l.Plan.ID)
}

func (l *local) installPair(ctx context.Context, pair certfile.Pair, chains [][]byte) error {
	key, err := certfile.Staged(l.Machine, pair, l.Plan.ID)
	if err != nil || key == nil {
		return err
	}
	pair.Proof = &certfile.Proof{} // a key file that was left there does not choose the new one's owner
	for _, der := range chains {
		chain, err := x509.ParseCertificates(der)
		if err == nil && len(chain) > 0 && pki.HasKey(chain[0], key.Public()) {
			l.Say("writing %s", pair.Cert)
			return certfile.Install(ctx, l.Machine, pair, chain, l.Plan.ID)
		}
	}
	return nil // the check of the machine reports it if it is still missing
}

// uninstallCertificates moves the plan's certificates and bundles aside.
func (l *local) uninstallCertificates(context.Context) error {
	var answer signed
	if _, err := l.Result(membership.ActionSignCertificates, &answer); err != nil || len(answer.Chains) == 0 {
		return err
	}
	_, layout, err := l.futureFiles()
	for _, pair := range slices.Backward(layout.Pairs) {
		err = errors.Join(err, certfile.Revert(l.Machine, pair, l.Plan.ID))
	}
	for _, file := range layout.Bundles() {
		err = errors.Join(err, certfile.RevertBundle(l.Machine, file, l.Plan.ID))
	}
	return err
}

// The result of a step has room for this many certificates.
const (
	maxRequests = 6
	maxBundle   = 4
)

// CanSign reports whether this machine is a member, and has the key of the CA that has signed its own
// certificates.
func (s *Site) CanSign(v *probe.View) bool {
	if s.Host == nil || s.Host.Like(v) == nil {
		return false
	}
	h, e, err := s.Host.detect()
	if err == nil {
		_, _, err = h.findCA(e)
	}
	return err == nil
}

// findCA returns the path of that CA, and the files of this machine's etcd.
func (h *Host) findCA(e *host.Workload) (string, certfile.Layout, error) {
	layout, err := certfile.Find(h.Machine, e, h.Daemon)
	if err != nil {
		return "", layout, err
	}
	var own []*x509.Certificate
	for _, pair := range layout.Pairs {
		if pair.Has(certfile.Server) || pair.Has(certfile.Peer) {
			chain, err := certfile.ReadBundle(h.Machine, pair.Cert)
			if err != nil {
				return "", layout, err
			}
			own = append(own, chain[0])
		}
	}
	for _, find := range []func(*host.Machine, string, bool) (string, error){pki.CAOnMachine, pki.FindCA} {
		if path, err := find(h.Machine, h.Etcd, true); err == nil && len(own) > 0 && hasIssued(path, own) {
			return path, layout, nil
		}
	}
	return "", layout, errors.New("this machine has no key of the members' CA")
}

// hasIssued reports whether the CA at a path has a key file, and has signed all of the certificates.
func hasIssued(path string, all []*x509.Certificate) bool {
	if at, err := pki.LocateCA(path); err != nil || at.Key == "" {
		return false
	}
	ca, err := pki.LoadCA(path, pki.KeyOptions{NoKey: true})
	return err == nil && !slices.ContainsFunc(all, func(c *x509.Certificate) bool { return !ca.Issued(c) })
}

// signCertificates answers the new machine's requests. Without any, the CA's key stays encrypted.
func (l *local) signCertificates(ctx context.Context) error {
	var in requested
	if _, err := l.Result(membership.ActionRequestCertificates, &in); err != nil || len(in.Requests) == 0 {
		return err
	}
	if len(in.Requests) > maxRequests {
		return fmt.Errorf("the new machine requests %d certificates (limit %d)", len(in.Requests), maxRequests)
	}
	path, layout, err := l.findCA(l.etcd)
	if err != nil {
		return fail.Hint(err, "resume in the directory that has ./"+pki.DefaultCADir)
	}
	var o pki.KeyOptions
	if l.site.Identities != nil {
		o.Identities = func() ([]age.Identity, error) { return l.site.Identities(ctx) }
	}
	ca, err := pki.LoadCA(path, o)
	if errors.Is(err, pki.ErrPassphrase) {
		return err
	} else if err != nil {
		return fail.Hint(err, hint.F("resume in a terminal, which asks for the identity of an encrypted key: {steward plan run %s --party %s}",
			l.Plan.ID, l.Step.Party))
	}
	out := signed{
		ClientCAs: l.bundleOf(layout.Trusted(certfile.Server), ca),
		PeerCAs:   l.bundleOf(layout.Trusted(certfile.Peer), ca),
	}
	for _, der := range in.Requests {
		chain, err := l.signRequest(ca, der)
		if err != nil {
			return err
		}
		l.Say("signed %s until %s %s", chain[0].Subject, chain[0].NotAfter.Format(time.DateOnly),
			strings.Join(pki.HostsOf(chain[0]), " "))
		out.Chains = append(out.Chains, concatDER(chain))
	}
	l.Output = out
	return nil
}

func (l *local) signRequest(ca *pki.Authority, der []byte) ([]*x509.Certificate, error) {
	csr, err := x509.ParseCertificateRequest(der)
	if err == nil {
		err = checkRequest(csr, l.basis)
	}
	if err != nil {
		return nil, fail.Refused(fmt.Errorf("signing request of %s: %w", l.basis.Adds.Name, err),
			hint.F("inspect that machine, and undo the plan: {steward plan rollback %s}", l.Plan.ID))
	}
	return ca.Sign(csr, time.Now(), 0)
}

// checkRequest refuses an identity of Kubernetes, which may share the CA, and the names of other members.
func checkRequest(csr *x509.CertificateRequest, b membership.Basis) error {
	if len(csr.Subject.Names) != 1 || csr.Subject.CommonName == "" ||
		strings.HasPrefix(csr.Subject.CommonName, "system:") || len(csr.URIs)+len(csr.EmailAddresses) > 0 {
		return fmt.Errorf("%q is not the identity of a member", csr.Subject)
	}
	names := &x509.Certificate{DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses}
	own := append(certfile.HostsOf([]string{b.Adds.PeerURL}), "localhost")
	for _, m := range b.Members {
		for _, name := range certfile.HostsOf(m.PeerURLs) {
			if m.ID != b.Removes && !slices.Contains(own, name) && !net.ParseIP(name).IsLoopback() &&
				names.VerifyHostname(name) == nil {
				return fmt.Errorf("%s belongs to %s", name, m)
			}
		}
	}
	return nil
}

// bundleOf returns the CAs in one of this machine's bundles, so that the new member admits the same clients.
func (l *local) bundleOf(file string, ca *pki.Authority) []byte {
	if file == "" {
		return ca.Anchor().Raw
	}
	all, err := certfile.ReadBundle(l.Machine, file)
	if err != nil || len(all) > maxBundle {
		term.Warn(l.Say, "the new member gets only the CA %q; copy %s there", ca.Cert.Subject.CommonName, file)
		return ca.Anchor().Raw
	}
	return concatDER(all)
}

func concatDER(all []*x509.Certificate) (der []byte) {
	for _, c := range all {
		der = append(der, c.Raw...)
	}
	return der
}
