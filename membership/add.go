package membership

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/quorum"
)

// NewID is the ID in a simulation of a member that has none yet. Real ones are hashes.
const NewID = math.MaxUint64

// Add plans a new member. Its machine is checked before anything is changed.
func (o Origin) Add(n Newcomer) (p plan.Plan, err error) {
	c, err := o.read()
	if err != nil {
		return p, err
	}
	id := uint64(NewID)
	if l, ok := c.orphan(n); ok {
		id, err = uint64(l.ID), o.checkName(c, n.Name, 0)
	} else {
		err = o.checkNewcomer(c, n, 0)
	}
	if err != nil {
		return p, err
	}
	d, err := o.draft(c, KindAdd, fmt.Sprintf("add member %s at %s", n.Name, n.PeerURL),
		scope{learner: n.PeerURL, promotes: true})
	if err != nil {
		return p, err
	}
	d.certify(n)
	d.check(n)
	d.join(n, id)
	return d.finish()
}

// orphan returns the learner of an interrupted addition of the same member. It never started.
func (c *Cluster) orphan(n Newcomer) (Member, bool) {
	for _, m := range c.Members {
		if m.Learner && m.Name == "" && !n.Voter && address.In(m.PeerURLs, n.PeerURL) {
			return m, true
		}
	}
	return Member{}, false
}

// certify precedes every step for which the new machine must reach the cluster.
func (d *draft) certify(n Newcomer) {
	if !d.origin.Signs {
		return
	}
	d.step(plan.Step{Action: ActionRequestCertificates, Party: n.Name, Text: "request missing certificates"})
	d.step(plan.Step{
		Action: ActionSignCertificates, Party: Operator, Text: "sign the requests, if any",
		After: []string{ActionRequestCertificates},
	})
	d.step(plan.Step{
		Action: ActionInstallCertificates, Party: n.Name, Text: "install the signed certificates, if any",
		After: []string{ActionSignCertificates},
	})
}

// check precedes all changes of the cluster.
func (d *draft) check(n Newcomer) {
	d.step(plan.Step{
		Action: ActionCheckMachine, Party: n.Name,
		Text: "check this machine: data, ports, certificates, clock, disk",
	})
	d.backup(ActionCheckMachine)
}

// join adds the new member to the cluster, as an addition and a replacement do. id is its ID in the
// simulation.
func (d *draft) join(n Newcomer, id uint64) {
	like := d.origin.Like
	d.basis.Adds, d.basis.Like = &n, like
	kind, as := quorum.AddLearner, "a learner, which has no vote yet"
	if n.Voter {
		kind, as = quorum.AddVoter, "a voter"
	}
	add := plan.Step{Action: ActionAddMember, Party: Operator, Text: fmt.Sprintf("add %s as %s", n.Name, as)}
	if id == NewID {
		d.step(add, quorum.Step{Kind: kind, ID: id})
	} else {
		d.step(add) // it was added before
	}
	d.step(plan.Step{
		Action: ActionConfigure, Party: n.Name, Text: "write etcd's configuration" + alike(like),
		After: []string{ActionAddMember},
	})
	d.step(plan.Step{Action: ActionStart, Party: n.Name, Text: "start etcd"})
	d.step(plan.Step{
		Action: ActionWaitStarted, Party: n.Name,
		Text: "wait until etcd has started and answers",
	},
		quorum.Step{Kind: quorum.Start, ID: id, Name: n.Name})
	if n.Voter {
		d.verify(ActionWaitStarted)
	} else {
		d.promote(n.Name, id, ActionWaitStarted)
	}
}

// alike returns what a machine without configuration gets: people see it on both machines before they agree.
func alike(t *control.Template) string {
	switch {
	case t == nil:
		return ""
	case t.Kind == host.StaticPod && t.Image != "":
		return fmt.Sprintf("; if it has none, like that of %s (static pod of %s)", t.Host, t.Image)
	}
	return fmt.Sprintf("; if it has none, like that of %s (%s)", t.Host, t.Kind)
}

// checkNewcomer checks the name and the URL of a member that is new beside all but one.
func (o Origin) checkNewcomer(c *Cluster, n Newcomer, leaves ID) error {
	if err := o.checkName(c, n.Name, leaves); err != nil {
		return err
	}
	if err := o.checkPeerURL(c, n.PeerURL, leaves); err != nil {
		return err
	}
	// Advice tries the addition that follows the update.
	if update := c.leaveLoopback(); !update.IsZero() && !o.terse && !address.IsLoopback(n.PeerURL) {
		m := c.Members[0]
		return fail.Refused(fmt.Errorf("%s advertises only %s, which no other machine can reach", m.Short(),
			strings.Join(m.PeerURLs, ",")), hint.F("first, on its machine and with its address: %s", update))
	}
	return nil
}

// leaveLoopback returns the command that lets other machines reach an only member with etcd's default
// addresses. It is zero for any other cluster.
func (c *Cluster) leaveLoopback() hint.Text {
	if len(c.Members) != 1 {
		return hint.Text{}
	}
	m := c.Members[0]
	isRemote := func(u string) bool { return !address.IsLoopback(u) }
	if len(m.PeerURLs) == 0 || slices.ContainsFunc(m.PeerURLs, isRemote) {
		return hint.Text{}
	}
	atAddress := func(loopback string) string {
		u, _ := url.Parse(loopback) // IsLoopback has parsed it
		return u.Scheme + "://ADDRESS:" + u.Port()
	}
	args := []string{c.argument(m), atAddress(m.PeerURLs[0])}
	if len(m.ClientURLs) > 0 && !slices.ContainsFunc(m.ClientURLs, isRemote) {
		args = append(args, "--client-url", atAddress(m.ClientURLs[0]))
	}
	return hint.F("{steward member update %s}", args)
}

// checkName wants a valid name that no other member has.
func (o Origin) checkName(c *Cluster, name string, leaves ID) error {
	switch {
	case name == "" || strings.ContainsAny(name, "=, \t\n/"):
		return fail.New(fail.Usage, fmt.Errorf(
			"%q is not a valid member name: it must not contain spaces, commas, slashes or equals signs",
			name),
			"use the machine's host name")
	case name == Operator:
		return fail.New(fail.Usage, fmt.Errorf("%q is reserved for the machine that makes a plan", name),
			"use the new machine's host name")
	}
	for _, m := range c.Members {
		if m.Name == name && m.ID != leaves {
			return fail.Refused(fmt.Errorf("a member is named %s already: %s", name, m.Spec),
				o.orLost(c, m, "choose another name"))
		}
	}
	return nil
}

// parseURL wants a URL with scheme, host and port, at which others can reach a member.
func parseURL(raw, kind, port string) (*url.URL, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" ||
		u.User != nil || u.RawQuery != "" || u.Hostname() == "" {
		return nil, fail.New(fail.Usage, fmt.Errorf("%q is not a %s URL", raw, kind),
			fmt.Sprintf("write https://ADDRESS:%s or http://ADDRESS:%[1]s", port))
	}
	if p, err := strconv.Atoi(u.Port()); err != nil || p < 1 || p > 65535 {
		return nil, fail.New(fail.Usage, fmt.Errorf("the %s URL %s has no valid port", kind, raw),
			"add the port, usually "+port)
	}
	if ip := net.ParseIP(u.Hostname()); ip != nil && ip.IsUnspecified() {
		return nil, fail.New(fail.Usage, fmt.Errorf("the %s URL %s is the unspecified address", kind, raw),
			"pass the address at which other machines reach the member")
	}
	return u, nil
}

// checkPeerURL wants a URL at which the others can reach a member, and which no other member has. `self` may
// have it already.
func (o Origin) checkPeerURL(c *Cluster, raw string, self ID) error {
	u, err := parseURL(raw, "peer", "2380")
	if err != nil {
		return err
	}
	if err := c.sameScheme(u, raw, self); err != nil {
		return err
	}
	found, err := address.Resolve(u.Hostname(), o.Lookup)
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("the host of the peer URL %s: %w", raw, err),
			"correct the name, or pass its address")
	}
	return o.urlTaken(c, u, found, raw, self)
}

// sameScheme wants the scheme of the others: a mixture exists only during a migration to TLS.
func (c *Cluster) sameScheme(u *url.URL, raw string, self ID) error {
	for _, m := range c.Members {
		for _, p := range m.PeerURLs {
			x, err := url.Parse(p)
			if err != nil || m.ID == self {
				continue
			}
			if x.Scheme != u.Scheme {
				return fail.Refused(fmt.Errorf(
					"the peer URL %s is %s, but the members use %s among themselves (%s)",
					raw, u.Scheme, x.Scheme, m.Spec), "write it with "+x.Scheme+"://")
			}
			if address.IsLoopback(raw) && !address.IsLoopback(p) {
				return fail.Refused(fmt.Errorf(
					"the peer URL %s is a loopback address, which no other machine can reach",
					raw), "pass the address at which the other members reach it")
			}
		}
	}
	return nil
}

const peerPort = "pass the port on which members talk to each other, usually 2380"

// urlTaken refuses a peer URL or client URL of another member, however it is written.
func (o Origin) urlTaken(c *Cluster, u *url.URL, found []string, raw string, self ID) error {
	for _, m := range c.Members {
		if m.ID == self {
			if address.In(m.ClientURLs, raw) {
				return fail.Refused(fmt.Errorf("%s is a client URL of %s", raw, m.Spec), peerPort)
			}
			continue
		}
		for i, s := range slices.Concat(m.PeerURLs, m.ClientURLs) {
			x, err := url.Parse(s)
			if err != nil || x.Port() != u.Port() {
				continue
			}
			if !address.SameHost(x, u) {
				theirs, err := address.Resolve(x.Hostname(), o.Lookup)
				if err != nil || !slices.ContainsFunc(found,
					func(a string) bool { return slices.Contains(theirs, a) }) {
					continue
				}
			}
			kind, safe := "client", hint.Plain(peerPort)
			if i < len(m.PeerURLs) {
				kind, safe = "peer", o.orLost(c, m, "give the new member an address of its own")
			}
			return fail.Refused(fmt.Errorf("%s is a %s URL of %s already", raw, kind, m.Spec), safe)
		}
	}
	return nil
}

// orLost returns the hint for a name or URL that a member has: one that does not answer may be the one to
// replace.
func (o Origin) orLost(c *Cluster, m Member, otherwise string) hint.Text {
	if o.terse || m.Answer != nil {
		return hint.Plain(otherwise)
	}
	if way := o.advice(c).Lost(uint64(m.ID)); !way.IsZero() {
		return hint.F("if that member is permanently lost: %s", way)
	}
	return hint.Plain(otherwise)
}

// Promote plans that a learner becomes a voter.
func (o Origin) Promote(who string) (p plan.Plan, err error) {
	c, m, err := o.find(who)
	if err != nil {
		return p, err
	}
	if !m.Learner {
		return p, Refuse(hint.F("nothing to do: {steward member list}"), Gate{
			Rule: "only a learner is promoted", Evidence: m.String() + " is a voter already",
		})
	}
	d, err := o.draft(c, KindPromote, "promote "+m.String()+" to a voter",
		scope{learner: cmp.Or(m.PeerURLs...), promotes: true})
	if err != nil {
		return p, err
	}
	d.basis.Promotes = m.ID
	d.backup()
	d.promote(m.Short(), uint64(m.ID))
	return d.finish()
}
