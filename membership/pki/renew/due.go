package renew

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership/pki/certfile"
)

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
