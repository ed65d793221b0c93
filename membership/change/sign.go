package change

import (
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
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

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
