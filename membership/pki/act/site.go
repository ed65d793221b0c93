// Package act executes the plans of package rollout on one machine.
//
// Every action can be repeated after a crash. A member restarts only while all others are up, and returns to
// its previous files if it does not serve afterwards. Private keys never leave their machine. Paths and
// settings come from this machine's own record, never from the store.
package act

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/rollout"
)

// A Site is a machine that takes part in a plan.
type Site struct {
	Control *setup.Control
	// Access has the configured user and certificates. The endpoints come from the plan.
	Access probe.Access
	// Sign answers the requests of all machines. Only the plan's signer calls it.
	Sign Signer
	// Confirm reports whether a person confirms a statement about the clients that were just listed.
	Confirm func(ctx context.Context, s Statement) (bool, error)
	// Ignored are the addresses of clients that may be locked out.
	Ignored []netip.Addr
	Say     func(format string, a ...any)
	Pace    Pace // zero: the normal one
}

// Pace has the intervals of a plan.
type Pace struct {
	Poll time.Duration
	// Settle is how long a restarted etcd must survive. It reports READY before it loads its client files.
	Settle time.Duration
	// Start is how long a restarted etcd or API server may take until it serves.
	Start time.Duration
}

var normalPace = Pace{Poll: 200 * time.Millisecond, Settle: 3 * time.Second, Start: 2 * time.Minute}

// Party returns the party that a machine executes: that of its member, as the WAL identifies it, else its
// host name if that is among apiServers, else the operator's.
func Party(m *host.Machine, cluster membership.ID, members []rollout.Member, apiServers []string) string {
	for _, member := range members {
		if etcdOf(m, cluster, member.ID) != nil {
			return member.Party()
		}
	}
	if name := rollout.HostParty(m.Hostname); slices.Contains(apiServers, name) {
		return name
	}
	return membership.Operator
}

func etcdOf(m *host.Machine, cluster, member membership.ID) *host.Workload {
	want := host.Identity{Cluster: uint64(cluster), Member: uint64(member)}
	for i := range m.Etcds {
		if id, err := m.Whose(&m.Etcds[i]); err == nil && id == want {
			return &m.Etcds[i]
		}
	}
	return nil
}

// Survey returns the view for a new plan. With unverified, it accepts any server certificate.
func (s *Site) Survey(ctx context.Context, unverified bool, o probe.Options) (*probe.View, error) {
	a := s.Access
	if unverified {
		a.TLS = cmp.Or(a.TLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
		a.TLS.InsecureSkipVerify = true
	}
	v, err := probe.Settled(ctx, a, o)
	if err != nil {
		return nil, err
	}
	for _, answer := range v.Answers {
		switch shown := answer.Certificates; {
		case answer.Err == nil || len(shown) == 0:
		case !unverified && bytes.Equal(shown[0].RawIssuer, shown[0].RawSubject):
			return nil, fail.Refused(fmt.Errorf("%s has a self-signed certificate, as from --auto-tls",
				answer.Endpoint), "steward tls enable --insecure-skip-tls-verify")
		case v.At.After(shown[0].NotAfter):
			return nil, fail.Refused(fmt.Errorf("the certificate of %s has expired", answer.Endpoint),
				"restart nothing; run: steward tls recover")
		}
	}
	return v, nil
}

// Enabled reports whether all members serve only https, and this machine's member demands certificates on
// all its ports.
func (s *Site) Enabled(ctx context.Context, c *membership.Cluster) (enabled bool) {
	for _, m := range c.Members {
		urls := slices.Concat(m.PeerURLs, m.ClientURLs)
		if e := etcdOf(s.Control.Machine, c.ID, m.ID); e != nil {
			urls = slices.Concat(urls, e.URLs("listen-client-urls"), e.URLs("listen-peer-urls"))
			enabled = e.Value("trusted-ca-file") != "" && e.Value("peer-trusted-ca-file") != ""
		}
		if slices.ContainsFunc(urls, func(u string) bool { return rollout.HTTPS(u) != u }) {
			return false
		}
	}
	for _, m := range c.Members { // a plan may have been closed in its last phase
		if m.Answer != nil && enabled {
			a := probe.Access{Endpoints: []string{strings.Replace(m.Answer.Endpoint, "https:", "http:", 1)}}
			v, err := probe.Look(ctx, a, probe.Options{GivenOnly: true})
			enabled = err == nil && v.Answers[0].Err != nil
		}
	}
	return enabled
}

// Check returns an error if this machine cannot execute a party of a plan. It changes nothing.
func (s *Site) Check(p *plan.Plan, party string) error {
	b, err := rollout.BasisOf(p)
	if err != nil {
		return err
	}
	m, err := s.detect(b, party)
	if err == nil {
		_, err = m.inspect()
	}
	return err
}

// errPhase interrupts a step that waits while its plan is no longer open.
var errPhase = errors.New("the plan is no longer open")

// Run executes the party, and returns when the plan is done on all machines. While a step of another party
// has failed, it waits. If the plan is rolled back meanwhile, it undoes the party's steps and returns an
// error.
func (p *Part) Run(ctx context.Context) error {
	runErr := p.runner.Run(ctx, p.plan, p.party)
	if runErr == nil {
		runErr = p.awaitOthers(ctx)
	}
	st, err := p.runner.State(ctx, p.plan)
	switch {
	case err == nil && st.Phase == plan.RollingBack:
		p.site.Say("the plan is being rolled back: undoing the steps of %s", p.party)
		if _, err := p.runner.Rollback(ctx, p.plan, p.party); err != nil {
			return err
		}
		return fail.New(fail.Failed, fmt.Errorf("plan %s was rolled back", p.plan.ID),
			"steward plan status "+p.plan.ID)
	case runErr != nil || err != nil || st.Phase == plan.Done:
		return cmp.Or(runErr, err)
	}
	return fail.Refused(fmt.Errorf("plan %s is %s", p.plan.ID, st.Phase), "steward plan list")
}

// awaitOthers waits until the plan is no longer open.
func (p *Part) awaitOthers(ctx context.Context) error {
	for said := ""; ; {
		st, err := p.runner.State(ctx, p.plan)
		if err != nil || st.Phase != plan.Open {
			return err
		}
		text := "waiting for the other machines to finish"
		if failed := p.plan.Status(st).Failed(); len(failed) > 0 {
			text = fmt.Sprintf("waiting for %s to resume after: %s", failed[0].Party, failed[0].Error)
		}
		if text != said {
			p.site.Say("%s", text)
			said = text
		}
		if err := probe.Pause(ctx, 3*p.pace.Poll); err != nil {
			return err
		}
	}
}
