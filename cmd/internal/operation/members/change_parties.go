package members

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
)

// cast decides which parties of a plan this command executes. Without a store that has a lock, no other
// machine can take part.
func (o *Options) cast(m *Change, p *plan.Plan) (*change.Operation, error) {
	b, err := membership.BasisOf(*p)
	if err != nil {
		return nil, err
	}
	joins := !o.NoWait && m.isNewMachine(b)
	c := &change.Operation{Plan: p, Basis: b, Site: m.site, Say: m.Note, Joins: joins}
	others := slices.DeleteFunc(requiredParties(p),
		func(party string) bool { return party == membership.Operator || party == c.Here() })
	moved := m.presentAddress(b)
	switch {
	case moved != "" && m.IsAlone():
		return nil, fail.New(fail.Usage,
			fmt.Errorf("this machine is %s, but at %s, not at %s", b.Adds.Name, moved, b.Adds.PeerURL),
			m.againAt(b, moved))
	case moved != "":
		m.Warn("this machine is %s, but at %s; to make it the member, instead: %s", b.Adds.Name, moved,
			m.againAt(b, moved))
	}
	switch {
	case len(others) > 0 && m.IsAlone():
		return nil, o.refuseOtherMachine(m, b, others[0])
	case !c.Joins && (o.SetAside || o.Image != ""):
		return nil, m.Usage("--set-aside and --image are for the command that runs on the new machine")
	}
	m.OneMachine = len(others) == 0
	return c, nil
}

// A proposal shows a new plan with what follows from the machine on which it is made.
type proposal struct {
	Kind
	change  *change.Operation
	session *session.Session
}

func (p proposal) Describe(page *term.Page, _ *plan.Plan) {
	s := p.session
	if s.NoStore() {
		page.Line("no store: the plan and its backup are kept in %s", s.StateDir())
	}
	if !p.change.Joins {
		return
	}
	page.Line("this machine becomes %s, and does the operator's steps too", p.change.Here())
	if e, err := p.change.Site.Host.Machine.Etcd(s.EtcdName()); err != nil || e.Bare() {
		page.Warn("etcd gets default settings here; if the other members have a larger quota or other timeouts, set those first")
	}
}

// isNewMachine reports whether the new member is to run here. Beside a member that stays, the flags of this
// command describe that one, so `member join` is left to name the other etcd.
func (m *Change) isNewMachine(b membership.Basis) bool {
	isHere := func(url string) bool { return address.CheckHere(url) == nil }
	staysHere := func(s membership.Spec) bool {
		return s.ID != b.Removes && s.Name != "" && slices.ContainsFunc(s.PeerURLs, isHere)
	}
	return b.Adds != nil && isHere(b.Adds.PeerURL) &&
		(m.IsAlone() || !slices.ContainsFunc(b.Members, staysHere))
}

// presentAddress returns the peer URL of this machine's etcd, if that has the new member's name, and the
// planned address is not this machine's. Otherwise it returns "".
func (m *Change) presentAddress(b membership.Basis) string {
	e, _ := m.site.Host.Machine.Etcd(m.EtcdName())
	if b.Adds == nil || e == nil || e.Member() != b.Adds.Name || address.CheckHere(b.Adds.PeerURL) == nil {
		return ""
	}
	if b.Removes != 0 && !address.In(b.Removed().PeerURLs, b.Adds.PeerURL) { // it is meant to move away
		return ""
	}
	own := cmp.Or(e.URLs("initial-advertise-peer-urls")...)
	if address.IsLoopback(own) || address.CheckHere(own) != nil {
		return ""
	}
	return own
}

// againAt returns the command as it was typed, with another peer URL for the new member.
func (m *Change) againAt(b membership.Basis, peerURL string) hint.Text {
	if b.Removes != 0 {
		return hint.F("{%s --peer-url %s}", m.Rerun(), peerURL)
	}
	return hint.F("{steward member add %s %s %s}", b.Adds.Name, peerURL, m.RetypeAll())
}

// requiredParties returns the parties without which a plan cannot be done.
func requiredParties(p *plan.Plan) []string {
	return slices.DeleteFunc(p.Parties(), func(party string) bool {
		return !slices.ContainsFunc(p.Of(party), func(s plan.Step) bool { return !s.Optional })
	})
}

// refuseOtherMachine names the command that needs no store, since it runs where the work is.
func (o *Options) refuseOtherMachine(m *Change, b membership.Basis, party string) error {
	local := append(m.Line.Overriding(), "config", "etcd", "state-dir", "spool-dir", "dry-run", "no-wait")
	there := hint.F("{%s %s}", m.Rerun(local...), m.reachFlags(b.Members, b.Removes)).Elsewhere()
	advice := hint.F("type it on that machine: %s", there)
	if m.NoStore() {
		advice = hint.F("%s; or %s", advice, plans.NeedsSharedStore)
	}
	if b.Adds != nil {
		party += " at " + b.Adds.PeerURL
		if address.In(b.Removed().PeerURLs, b.Adds.PeerURL) {
			advice = hint.F("%s; a new machine with another address needs --peer-url", advice)
		}
	}
	if m.NoLock != nil {
		return fail.Refused(fmt.Errorf("%w, and this one needs the machine of %s", m.NoLock, party), advice)
	}
	return fail.New(fail.Usage, fmt.Errorf("no store configured, and this is not the machine of %s", party),
		advice)
}

// reachFlags returns the flags with which another machine reaches the voters that stay.
func (m *Change) reachFlags(members []membership.Spec, leaves membership.ID) []string {
	var urls []string
	for _, s := range members {
		if all := (probe.Member{PeerURLs: s.PeerURLs, ClientURLs: s.ClientURLs}).Reached(); len(all) > 0 &&
			s.ID != leaves && !s.Learner {
			urls = append(urls,
				all[max(0, slices.IndexFunc(all, func(u string) bool { return !address.IsLoopback(u) }))])
		}
	}
	return append([]string{"--endpoints", strings.Join(urls, ",")}, loginFlags(m.Session)...)
}

// noteLeftWithoutStore says what other machines would have been invited to, and how the cluster grows on.
func (m *Change) noteLeftWithoutStore(ctx context.Context, c *change.Operation) {
	b := c.Basis
	switch {
	case len(c.Invitations()) == 0:
	case b.Updates != nil:
		m.Note("on the machine of %s, write the new peer URL into etcd's configuration", b.Updated().Short())
	default:
		m.Note("if the old machine of %s still exists, stop and disable etcd there", b.Removed().Short())
	}
	if b.Removes != 0 || len(b.Members) >= 3 {
		return
	}
	access := m.site.Access
	access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
	v, err := probe.Settled(ctx, access, probe.Options{})
	if err != nil {
		return
	}
	now, err := membership.Read(v)
	grow := membership.Advise(v, membership.Place{}, 0).Grow()
	if err == nil && len(now.Members) < 3 && grow.Has("member add") && !grow.Has("member update") {
		m.Note("the cluster tolerates no failure yet; on the next new machine: %s",
			hint.F("{%s %s}", grow, m.reachFlags(now.Specs(), 0)).Elsewhere())
	}
}

// ReachAsMember lets a site reach the cluster with the certificates of the member that this machine is to
// become, if neither etcd nor steward is configured here yet. The plan may still have to bring them.
func ReachAsMember(site *change.Site, cl config.Cluster, p *plan.Plan) error {
	site.Certified = func() error { return reachAsMember(site, cl, p) }
	return site.Certified()
}

func reachAsMember(site *change.Site, cl config.Cluster, p *plan.Plan) error {
	b, err := membership.BasisOf(*p)
	if err != nil || b.Adds == nil || site.Access.TLS != nil || address.CheckHere(b.Adds.PeerURL) != nil {
		return err
	}
	cl.Endpoints = nil
	for _, m := range b.Members {
		for _, u := range m.ClientURLs {
			if m.ID != b.Removes && strings.HasPrefix(u, "https://") {
				cl.Endpoints = append(cl.Endpoints, u)
			}
		}
	}
	if len(cl.Endpoints) == 0 {
		return nil
	}
	e, err := site.Host.Prospect(b)
	if err != nil || e == nil {
		return nil //nolint:nilerr // the step that checks this machine reports it, with a hint
	}
	cl.TLS = clientFiles(site.Host.Machine, e)
	etcd, err := cl.Etcd()
	if err != nil {
		return nil //nolint:nilerr // the same
	}
	site.Access.Endpoints, site.Access.TLS = nil, etcd.TLS
	return nil
}

// clientFiles returns the certificate for clients on this machine, or else the member's own.
func clientFiles(m *host.Machine, e *host.Workload) host.ClientTLS {
	t := host.Reach(m, e).TLS
	if _, err := os.Stat(t.Cert); err == nil {
		return t
	}
	return host.ClientTLS{CA: e.Value("trusted-ca-file"), Cert: e.Value("cert-file"), Key: e.Value("key-file")}
}
