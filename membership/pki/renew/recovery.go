package renew

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
)

// A Recovery replaces the expired certificates of a site.
type Recovery struct {
	*Site
	// Stale are the running workloads that have loaded an expired CA. Check finds them, and Finish removes
	// those that it restarts.
	Stale []*host.Workload

	clocks map[string]time.Duration
}

// Recover refuses a site without certificates, and one whose clock only makes them look invalid.
func Recover(ctx context.Context, s *Site) (*Recovery, error) {
	if s.proposed {
		return nil, fail.Refused(errors.New("this machine uses no certificate files of etcd"),
			hint.F("run the command on a member; `{steward tls enable}` replaces auto-TLS; on the CA's machine, pass --sign DIR"))
	}
	for _, p := range s.pairs {
		if p.present == nil {
			if slices.ContainsFunc(s.knownCAs(), isExpired) { // `tls issue` would refuse
				continue
			}
			return nil, fail.Refused(fmt.Errorf("%s does not exist", p.Cert),
				hint.F("{steward tls issue --role %s}", p.Roles[0]))
		}
		if from := p.present[0].NotBefore; time.Now().Before(from) {
			return nil, fail.Refused(fmt.Errorf("%s is not valid before %s", p.Cert, term.Time(from)),
				hint.F("check this machine's clock; if it is right, run `{steward tls issue}`"))
		}
	}
	// If this clock is ahead, the members accept only the present certificates.
	r := &Recovery{Site: s, clocks: map[string]time.Duration{}}
	_, err := r.compareClocks(ctx)
	return r, err
}

// compareClocks returns the greeting of each member.
func (r *Recovery) compareClocks(ctx context.Context) ([]greeting, error) {
	all := r.askPeers(ctx)
	for i, m := range r.members {
		if len(m.PeerURLs) == 0 {
			all[i] = r.greetURL(ctx, r.clientURL(m), "/version", r.clientPair())
		}
		if all[i].clock != nil {
			r.clocks[m.Name] = *all[i].clock
		}
	}
	return all, pki.CheckClocks(r.clocks)
}

// isDue includes a certificate in the last twentieth of its life, up to a week. The certificates of a cluster
// were issued one after the other, and the next one would otherwise expire right after the recovery.
func (p *pair) isDue() bool {
	if p.next != nil || p.present == nil {
		return p.next == nil
	}
	leaf := p.present[0]
	return hasExpired(p.present) ||
		time.Until(leaf.NotAfter) < min(leaf.NotAfter.Sub(leaf.NotBefore)/20, 7*24*time.Hour)
}

// hasExpired ignores self-signed certificates: verifiers use their own copy of a root, and accept any
// certificate of auto-TLS.
func hasExpired(chain []*x509.Certificate) bool {
	return slices.ContainsFunc(chain,
		func(c *x509.Certificate) bool { return isExpired(c) && !pki.SignedBy(c, c) })
}

// expiredIn returns the expired CAs on which a bundle depends. One that has merely stayed in it is harmless.
func (r *Recovery) expiredIn(file string) (all []*x509.Certificate) {
	needed := [][]*x509.Certificate{r.bundles[file]}
	for _, p := range r.pairs {
		needed = append(needed, pki.AnchorsOf(p.present, r.bundles[file]))
	}
	for _, anchors := range needed {
		if !slices.ContainsFunc(anchors, isCurrent) {
			all = append(all, anchors...)
		}
	}
	return all
}

// Due returns the bundles and certificates that need a replacement and have none yet.
func (r *Recovery) Due() []string {
	all := slices.DeleteFunc(r.layout.Bundles(), func(file string) bool { return r.expiredIn(file) == nil })
	for _, p := range r.pairs {
		if p.isDue() {
			all = append(all, p.Cert)
		}
	}
	return all
}

// Expired reports whether a recovery would replace a file.
func (s *Site) Expired() bool {
	return !s.proposed && slices.ContainsFunc((&Recovery{Site: s}).Due(), s.machine.Tree().Exists)
}

// renewalOf returns the valid certificate among candidates that has the subject and the key of a CA, or nil.
func renewalOf(ca *x509.Certificate, candidates []*x509.Certificate) *x509.Certificate {
	for _, c := range candidates {
		if c.IsCA && isCurrent(c) && bytes.Equal(c.RawSubject, ca.RawSubject) &&
			pki.HasKey(c, ca.PublicKey) &&
			(pki.SignedBy(c, c) || !pki.SignedBy(ca, ca)) {
			return c
		}
	}
	return nil
}

// RenewedCA returns a CA that can sign now: ca itself, its renewal among known, or a new renewal.
func RenewedCA(ca *pki.Authority, known []*x509.Certificate) (*pki.Authority, error) {
	if !isExpired(ca.Cert) {
		return ca, nil
	}
	if c := renewalOf(ca.Cert, known); c != nil {
		return &pki.Authority{Cert: c, Chain: ca.Chain, Key: ca.Key}, nil
	}
	return ca.Renew(time.Now(), 0)
}

// renewBundles puts each renewal first, because kubeadm signs with the first certificate of the file.
func (r *Recovery) renewBundles(candidates []*x509.Certificate) {
	for _, file := range r.layout.Bundles() {
		for _, ca := range r.expiredIn(file) {
			if c := renewalOf(ca, candidates); c != nil && renewalOf(ca, r.bundles[file]) == nil {
				r.bundles[file] = slices.Insert(r.bundles[file], 0, c)
				r.changedBundles = slices.Compact(append(r.changedBundles, file))
			}
		}
	}
}

// Sign prepares the replacement of the due files that belong to a CA, which is renewed if it has expired.
// It copies no subject from a certificate that the CA has not signed: etcd's user could have forged it.
func (r *Recovery) Sign(ctx context.Context, ca *pki.Authority, validity time.Duration) error {
	ca, err := RenewedCA(ca, r.knownCAs())
	if err != nil {
		return err
	}
	r.renewBundles(ca.Certificates())
	for _, p := range r.pairs {
		missing := p.present == nil && (p.CA == "" || ca.TrustedBy(r.bundles[p.CA]))
		if !p.isDue() || !missing && pki.AnchorsOf(p.present, ca.Certificates()) == nil {
			continue
		}
		csr, key, err := r.requestFor(p, nil, ca.Certificates())
		if err != nil {
			return err
		}
		next := &answer{file: "new " + p.Cert, tag: p.requestTag(), key: key}
		if next.chain, err = ca.Sign(csr, time.Now(), validity); err != nil {
			return err
		}
		if err := r.prepareSwap(ctx, p, next, ca.Certificates()); err != nil {
			return err
		}
	}
	if due := r.Due(); len(due) > 0 && len(r.Changes()) == 0 {
		return fail.Refused(fmt.Errorf("%s does not belong to CA %q", due[0], ca.Cert.Subject.CommonName),
			"pass the cluster's CA with --ca DIR; if its key is lost, see docs/operate/tls-trouble.md")
	}
	if time.Until(ca.Cert.NotAfter) < 30*24*time.Hour {
		term.Warn(r.say, "the CA expires on %s; run `%s` next", term.Time(ca.Cert.NotAfter),
			hint.F("{steward tls rotate ca}"))
	}
	return nil
}

// TakeAnswers prepares the replacement of files with the answers of an offline CA, and with its renewal.
func (r *Recovery) TakeAnswers(ctx context.Context, a *Answers) error {
	r.renewBundles(a.CAs)
	err := r.Take(ctx, a, nil, nil)
	if errors.Is(err, errNoAnswer) && len(r.Due()) == 0 {
		return nil // only the CA had expired
	}
	return err
}
