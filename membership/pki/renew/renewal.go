package renew

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// A Renewal replaces the certificates of this machine.
type Renewal struct {
	batch   *Batch
	machine *host.Machine
	etcd    *host.Workload // nil on a machine with API servers only, and before a static pod exists
	layout  certfile.Layout
	pairs   []certfile.Pair
	hosts   []string
	// peerURLs and clientURLs are those of all members, this one included.
	peerURLs, clientURLs []string
}

// Machine adds the certificates of this machine to an empty batch. It refuses if they would not be trusted:
// by the bundles on this machine, or by a running member. e can be nil.
func (b *Batch) Machine(ctx context.Context, m *host.Machine, e *host.Workload) (*Renewal, error) {
	r := &Renewal{batch: b, machine: m, etcd: e}
	if err := cmp.Or(m.Refuse(host.Other), r.findPairs()); err != nil {
		return nil, err
	}
	r.findURLs()
	r.hosts = slices.Concat(b.Hosts, certfile.Hosts(m, e, r.peerURLs))
	for i, p := range r.pairs {
		profile, err := certfile.ProfileOf(m, e, p, r.hosts)
		if err = cmp.Or(err, certfile.CheckReplaceable(m, p), b.checkStillDue(p, profile.Old)); err != nil {
			return nil, err
		}
		trial, err := b.newCredential(profile, "")
		if err == nil {
			err = r.checkBundles(p, profile.Old)
		}
		if err == nil {
			err = r.checkMembers(ctx, p, profile.Old, trial.Certificate)
		}
		if err == nil {
			r.pairs[i], err = certfile.Prove(m, p, b.CA.Certificates(), b.TrustSubject)
		}
		if err != nil {
			return nil, err
		}
		b.recordLeaf(conf.CertFiles{Cert: p.Cert, Key: p.Key, CA: p.CA}, trial.Leaf)
	}
	return r, ctx.Err()
}

// findPairs takes the files in use. A machine that is not yet a member gets the conventional ones.
func (r *Renewal) findPairs() (err error) {
	m, e := r.machine, r.etcd
	if r.layout, err = certfile.Find(m, e, r.batch.Daemon); err != nil {
		return err
	}
	switch {
	case slices.ContainsFunc(r.layout.Pairs, isServed):
	case e != nil:
		// On a future member's machine, a package may have started an etcd without settings.
		if _, err := m.Whose(e); err == nil && (!e.Bare() || len(r.batch.Hosts) == 0) {
			return fail.Refused(fmt.Errorf("%s has no certificate files", e.Label()),
				hint.F("`{steward tls enable}` issues the first ones, and switches the cluster to them"))
		}
		r.layout, err = certfile.Propose(m, e, r.batch.Daemon)
		// Without /etc/etcd.env, only this directory tells kubespray's machine, and member join prefers it.
		if e.Bare() && e.Kind == host.Unit && m.Tree().Exists(conf.KubesprayCertDir) {
			reader, _ := r.layout.Of(certfile.Server)
			r.layout = firstLayout(conf.KubesprayCerts(m.Hostname), reader)
		}
	case len(r.batch.Hosts) > 0:
		r.layout = firstLayout(conf.KubeadmCerts(conf.KubeadmCertDir), certfile.Pair{})
	case len(r.layout.Pairs) == 0:
		return fail.New(fail.Usage, errors.New("this machine uses no certificates of etcd"),
			"pass --member, --all, --client or --csr; on the machine of a future member, pass --host ADDRESS")
	}
	r.pairs = slices.DeleteFunc(slices.Clone(r.layout.Pairs),
		func(p certfile.Pair) bool { return !r.batch.wantsPair(p) })
	return err
}

// firstLayout returns the files of a future member. etcd has the user that will read them.
func firstLayout(c conf.CertConvention, etcd certfile.Pair) (l certfile.Layout) {
	add := func(p certfile.Pair, f conf.CertFiles, roles ...certfile.Role) {
		p.Roles, p.Cert, p.Key, p.CA = roles, f.Cert, f.Key, f.CA
		l.Pairs = append(l.Pairs, p)
	}
	if c.Server == c.Peer {
		add(etcd, c.Server, certfile.Server, certfile.Peer)
	} else {
		add(etcd, c.Server, certfile.Server)
		add(etcd, c.Peer, certfile.Peer)
	}
	add(certfile.Pair{}, c.Admin, certfile.Admin)
	return l
}

func isServed(p certfile.Pair) bool { return p.Has(certfile.Server) || p.Has(certfile.Peer) }

// findURLs falls back on the settings, because no member answers once the certificates have expired.
func (r *Renewal) findURLs() {
	r.clientURLs = r.batch.clientURLs()
	for _, w := range certfile.APIServers(r.machine, r.etcd) {
		r.clientURLs = append(r.clientURLs, w.EtcdServers()...)
	}
	for _, m := range r.batch.view.Agreed().Members {
		r.peerURLs = append(r.peerURLs, m.PeerURLs...)
	}
	if r.etcd == nil {
		return
	}
	r.clientURLs = append(r.clientURLs, r.etcd.ClientURLs()...)
	if len(r.peerURLs) == 0 {
		for _, urls := range r.etcd.InitialCluster() {
			r.peerURLs = append(r.peerURLs, urls...)
		}
	}
}

// verifiersOf returns the bundles of this machine against which a pair is verified.
func (r *Renewal) verifiersOf(p certfile.Pair, sameCA bool) (files []string) {
	for _, role := range p.Roles {
		switch {
		case role == certfile.Peer || role == certfile.PeerClient:
			files = append(files, cmp.Or(r.layout.Trusted(certfile.Peer), p.CA))
		case sameCA && (role == certfile.Server || r.etcd == nil): // servers and clients can have two CAs
		case role == certfile.Server:
			files = append(files, p.CA, r.layout.Trusted(certfile.APIServer))
		default:
			files = append(files, cmp.Or(r.layout.Trusted(certfile.Server), p.CA))
		}
	}
	return slices.DeleteFunc(files, func(file string) bool { return file == "" })
}

// checkBundles refuses a CA that this machine would not trust after a restart. It also refuses to move a
// server from one trusted CA to another: nothing here shows whether its clients trust both.
func (r *Renewal) checkBundles(p certfile.Pair, old *x509.Certificate) error {
	ca := r.batch.CA
	otherCA := old != nil && !ca.Issued(old)
	files := r.verifiersOf(p, old != nil && !otherCA)
	moves := len(files) == 0
	chain, _ := certfile.ReadBundle(r.machine, p.Cert)
	for _, file := range files {
		bundle, err := certfile.ReadBundle(r.machine, file)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return fail.Refused(err, "copy the file from another member")
		case !ca.TrustedBy(bundle):
			return fail.Refused(fmt.Errorf("%s does not trust CA %q", file, ca.Cert.Subject.CommonName),
				rotateHint)
		case otherCA && len(chain) > 0:
			others := slices.DeleteFunc(bundle,
				func(c *x509.Certificate) bool { return ca.TrustedBy([]*x509.Certificate{c}) })
			moves = moves || (&pki.Authority{Cert: old, Chain: chain[1:]}).TrustedBy(others)
		}
	}
	switch {
	case otherCA && moves && isServed(p):
		return fail.Refused(fmt.Errorf("%s is from another CA, and its clients might not trust CA %q", p.Cert,
			ca.Cert.Subject.CommonName), rotateHint)
	case otherCA && strings.Contains(old.Subject.String(), "system:"):
		// If Kubernetes shares the CA, etcd's user could forge a certificate to get an administrator's.
		return fail.Refused(fmt.Errorf("%s is from another CA, and claims the Kubernetes identity %s", p.Cert,
			old.Subject), "move the file away to get a certificate without that identity")
	}
	return nil
}

// checkMembers shows a trial certificate to the running members, which read their CA files only at start.
func (r *Renewal) checkMembers(ctx context.Context, p certfile.Pair, old *x509.Certificate,
	trial tls.Certificate,
) error {
	var urls []string
	for _, role := range p.Roles {
		switch {
		case role == certfile.Peer || role == certfile.PeerClient:
			urls = append(urls, r.peerURLs...)
		case role != certfile.Server || old != nil && !r.batch.CA.Issued(old):
			urls = append(urls, r.clientURLs...)
		}
	}
	for _, h := range handshakes(ctx, urls, trial) {
		switch {
		case h.rejected && strings.Contains(h.err.Error(), "expired certificate"):
			return fail.Refused(fmt.Errorf("%s rejects the dates of a new certificate", h.url),
				hint.F("synchronize the clocks; if that member's CA has expired, run `{steward tls recover}` there").Elsewhere())
		case h.rejected:
			return fail.Refused(fmt.Errorf("running etcd at %s rejects a new %s from CA %q: %w", h.url,
				p.Cert, r.batch.CA.Cert.Subject.CommonName, h.err), rotateHint)
		case h.err != nil:
			r.batch.Warn("%s is unreachable, so its trust and clock are unchecked", h.url)
		}
	}
	return nil
}

// Install swaps the pairs once all of them have passed the test load, and creates missing bundles. Old and
// new pairs work together, so an interruption does no harm. It then restarts stewardd.
func (r *Renewal) Install(ctx context.Context) error {
	stamp := strings.ReplaceAll(r.batch.Now.UTC().Format("20060102-150405.000"), ".", "")
	if err := r.installAs(ctx, "issue-"+stamp); err != nil {
		return err
	}
	if _, err := certfile.RefreshDaemon(ctx, r.machine, r.pairs); err != nil {
		r.batch.Warn("%v", err)
	}
	return nil
}

func (r *Renewal) installAs(ctx context.Context, tag string) error {
	b, m := r.batch, r.machine
	chains := make([][]*x509.Certificate, len(r.pairs))
	for i, p := range r.pairs {
		csr, err := certfile.Request(m, r.etcd, p, r.hosts, tag)
		if err == nil && csr.Subject.String() != b.Issued[i].Subject {
			err = fail.Refused(fmt.Errorf("%s has changed since it was checked", p.Cert),
				"repeat the command")
		}
		if err == nil && p.CA != "" && !m.Tree().Exists(p.CA) {
			err = certfile.WriteBundle(m, p.CA, []*x509.Certificate{b.CA.Anchor()}, tag)
		}
		if err == nil {
			chains[i], err = b.CA.Sign(csr, b.Now, b.Validity)
		}
		if err == nil {
			err = certfile.CheckInstall(ctx, m, p, chains[i], tag)
		}
		if err != nil {
			return err
		}
	}
	for i, p := range r.pairs {
		if m.Tree().Exists(p.Cert) {
			b.Issued[i].Kept = certfile.KeptDir(m, p.Key, tag)
		}
		if err := certfile.Install(ctx, m, p, chains[i], tag); err != nil {
			return err
		}
		if p.Has(certfile.Server) && r.etcd != nil {
			r.checkServed(ctx, p, chains[i][0])
		}
	}
	return nil
}

// checkServed warns if etcd runs with other files than its settings name.
func (r *Renewal) checkServed(ctx context.Context, p certfile.Pair, leaf *x509.Certificate) {
	pair, _ := rootdir.KeyPair(r.machine.Path(p.Cert), r.machine.Path(p.Key)) // avoids a rejection in the log
	for _, h := range handshakes(ctx, r.etcd.ClientURLs(), pair) {
		if len(h.shown) > 0 && !h.shown[0].Equal(leaf) {
			r.batch.Warn("%s still serves another certificate; run `%s`", h.url, checkHint)
		}
	}
}

var checkHint = hint.F("{steward tls check}")

// isDue reports whether at most a third of a certificate's lifetime is left, and a new one would outlive it.
// It returns an error for a due certificate that must not be renewed without a person.
func (b *Batch) isDue(leaf *x509.Certificate) (bool, error) {
	left := leaf.NotAfter.Sub(b.Now)
	if left > leaf.NotAfter.Sub(leaf.NotBefore)/3 || left >= cmp.Or(b.Validity, certs.Validity) {
		return false, nil
	}
	if !b.CA.Issued(leaf) {
		return false, fail.Refused(fmt.Errorf("CA %q has not issued it", b.CA.Cert.Subject.CommonName),
			hint.F("set renew.ca to its CA, or renew it by hand: {steward tls issue --ca DIR --role ROLE}"))
	}
	for _, ca := range b.CA.Certificates() {
		if ca.NotAfter.Sub(leaf.NotAfter) < time.Minute {
			return false, fail.Refused(fmt.Errorf("CA %q expires on %s, so a new one would last no longer",
				ca.Subject.CommonName, ca.NotAfter.Format(time.DateOnly)),
				hint.F("{steward tls rotate ca --help}"))
		}
	}
	return true, nil
}

// RenewDue renews the certificates of this machine that have a third of their lifetime left, and returns
// them. One that cannot be renewed is an error, but does not hold up the others. If any is due, allow is
// called first with the shortest time left, and must call Survey. If new handshakes fail afterwards, the
// previous files are restored. Every call completes an interrupted swap and the restart of stewardd.
func (b *Batch) RenewDue(ctx context.Context, m *host.Machine, e *host.Workload,
	allow func(left time.Duration) error,
) (renewed []Certificate, skipped error) {
	layout, err := certfile.Find(m, e, b.Daemon)
	if err != nil {
		return nil, err
	}
	if len(layout.Pairs) == 0 {
		return nil, fail.Refused(errors.New("this machine uses no certificates of etcd"), checkHint)
	}
	defer func() {
		if _, err := certfile.RefreshDaemon(ctx, m, layout.Pairs); err != nil {
			skipped = errors.Join(skipped, err)
		}
	}()
	b.due = map[string]*x509.Certificate{}
	digest, left := sha256.New(), time.Duration(math.MaxInt64)
	for _, p := range layout.Pairs {
		unsettled := certfile.Settle(m, p)
		pair, err := rootdir.KeyPair(m.Path(p.Cert), m.Path(p.Key))
		due := false
		if err = cmp.Or(unsettled, fail.Refused(err, checkHint)); err == nil {
			due, err = b.isDue(pair.Leaf)
		}
		if err != nil {
			skipped = cmp.Or(skipped, fmt.Errorf("%s cannot be renewed: %w", p.Cert, err))
		} else if due {
			b.due[p.Cert], left = pair.Leaf, min(left, pair.Leaf.NotAfter.Sub(b.Now))
			digest.Write(pair.Leaf.Raw)
		}
	}
	if len(b.due) == 0 {
		return nil, skipped
	}
	if err := cmp.Or(allow(left), b.requireClocks()); err != nil {
		return nil, err
	}
	r, err := b.Machine(ctx, m, e)
	if err == nil { // attempts for the same certificates share a tag, and so leave one directory
		err = r.installVerified(ctx, fmt.Sprintf("renew-%.6x", digest.Sum(nil)))
	}
	if err != nil {
		return nil, err
	}
	return b.Issued, skipped
}

func (b *Batch) wantsPair(p certfile.Pair) bool {
	return slices.ContainsFunc(p.Roles, b.wantsRole) && (b.due == nil || b.due[p.Cert] != nil)
}

// checkStillDue refuses a certificate that was replaced since RenewDue has checked it.
func (b *Batch) checkStillDue(p certfile.Pair, present *x509.Certificate) error {
	if b.due == nil || b.due[p.Cert].Equal(present) {
		return nil
	}
	return fail.Refused(fmt.Errorf("%s has changed during the renewal", p.Cert), "repeat the command")
}

// requireClocks refuses unless a majority has reported its time: a wrong clock makes everything look due.
func (b *Batch) requireClocks() error {
	members, known := b.view.Agreed().Members, 0
	for _, m := range members {
		if a := b.view.ByID(m.ID); a != nil && a.ClockKnown {
			known++
		}
	}
	if known > len(members)/2 {
		return nil
	}
	return fail.Refused(errors.New("clocks cannot be compared: no majority of the members has answered"),
		hint.F("{steward health}; if certificates have expired: {steward tls recover}"))
}

func (r *Renewal) installVerified(ctx context.Context, tag string) error {
	if err := r.verifyHandshakes(ctx, false); err != nil {
		return fail.Refused(err, checkHint)
	}
	err := r.installAs(ctx, tag)
	if err == nil {
		err = fail.Hint(r.verifyHandshakes(ctx, true), checkHint)
	}
	if err == nil {
		return nil
	}
	var stuck error
	for _, p := range r.pairs {
		stuck = errors.Join(stuck, certfile.Revert(r.machine, p, tag))
	}
	if stuck != nil {
		return fmt.Errorf("%w; restore the previous certificates: %w", err, stuck)
	}
	return fmt.Errorf("renewal rolled back: %w", err)
}

// verifyHandshakes checks that this member serves the certificates in its files. With asClient, it also
// checks that members accept them.
func (r *Renewal) verifyHandshakes(ctx context.Context, asClient bool) error {
	for _, p := range r.pairs {
		pair, err := rootdir.KeyPair(r.machine.Path(p.Cert), r.machine.Path(p.Key))
		if err != nil {
			return err
		}
		serving, accepting := r.urlsOf(p)
		for _, h := range handshakes(ctx, serving, pair) {
			if len(h.shown) == 0 {
				return fmt.Errorf("handshake with %s: %w", h.url, h.err)
			} else if !h.shown[0].Equal(pair.Leaf) {
				return fmt.Errorf("%s does not serve %s", h.url, p.Cert)
			}
		}
		if !asClient {
			continue
		}
		all := handshakes(ctx, accepting, pair)
		accepted := slices.ContainsFunc(all, func(h handshake) bool { return h.err == nil })
		for _, h := range all {
			if h.rejected || !accepted {
				return fmt.Errorf("handshake with %s as %s: %w", h.url, p.Cert, h.err)
			}
		}
	}
	return nil
}

// urlsOf returns the URLs that serve a pair, and those at which it is used as a client.
func (r *Renewal) urlsOf(p certfile.Pair) (serving, accepting []string) {
	for _, role := range p.Roles {
		switch role {
		case certfile.Server:
			serving = append(serving, r.etcd.ClientURLs()...)
		case certfile.Peer:
			serving = append(serving, r.etcd.URLs("initial-advertise-peer-urls")...)
			fallthrough
		case certfile.PeerClient:
			accepting = append(accepting, r.peerURLs...)
		default:
			accepting = append(accepting, r.clientURLs...)
		}
	}
	return serving, accepting
}
