package membership

import (
	"cmp"
	"fmt"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/quorum"
)

// Update plans that a member is reached at other URLs. listens: something already listens at the peer URLs.
func (o Origin) Update(who string, to Address, listens bool) (p plan.Plan, err error) {
	c, m, err := o.find(who)
	if err != nil {
		return p, err
	}
	for _, u := range to.ClientURLs {
		if _, err := parseURL(u, "client", "2379"); err != nil {
			return p, err
		}
	}
	for _, u := range to.PeerURLs {
		if err := o.checkPeerURL(c, u, m.ID); err != nil {
			return p, err
		}
	}
	title := fmt.Sprintf("update member %s to the peer URL %s", m.Spec, strings.Join(to.PeerURLs, ","))
	if to.ClientURLs != nil {
		title += " and the client URL " + strings.Join(to.ClientURLs, ",")
	}
	s := scope{learner: cmp.Or(m.PeerURLs...)}
	if m.Answer == nil { // it may answer only at its new address, so its state does not count
		s.leaves = m.ID
	}
	d, err := o.draft(c, KindUpdate, title, s, c.updatable(m, to)...)
	if err != nil {
		return p, err
	}
	to.ID = m.ID
	d.basis.Updates = &to
	d.backup()
	// Client URLs are published when etcd starts.
	d.readdress(m, strings.Join(to.PeerURLs, ","), listens && to.ClientURLs == nil)
	return d.finish()
}

// updatable wants an update to change the addresses, and nothing else.
func (c *Cluster) updatable(m Member, to Address) []Gate {
	switch {
	case address.SameSet(m.PeerURLs, to.PeerURLs) &&
		(to.ClientURLs == nil || address.SameSet(m.ClientURLs, to.ClientURLs)):
		return []Gate{{
			Rule: "an update changes something", Evidence: m.String() + " has that URL already",
			Safe: hint.F("nothing to do: {steward member list}"),
		}}
	case m.Learner && c.model.Rules.UpdatePromotes: // whatever it changes
		return []Gate{{
			Rule:     "an update leaves a learner a learner",
			Evidence: "etcd " + c.Version + " would make " + m.String() + " a voter (etcd issue 21694)",
			Safe:     hint.Plain("remove it and add it again, or upgrade etcd to 3.5.31 or 3.6.12 first"),
		}}
	}
	return nil
}

// readdress changes the URL in the cluster, then on the member's machine. In between, the member is cut off,
// unless it listens there already.
func (d *draft) readdress(m Member, urls string, listens bool) {
	update := plan.Step{
		Action: ActionUpdateMember, Party: Operator,
		Text: fmt.Sprintf("update the peer URL of %s to %s", m.Short(), urls),
	}
	listen := plan.Step{
		Action: ActionReaddress, Party: PartyOf(m.Spec),
		After: []string{ActionUpdateMember}, Optional: listens,
		Text: "write the address into etcd's configuration, and restart etcd",
	}
	alone := d.cluster.model.State().Voters == 1
	if listens || m.Learner || alone {
		d.step(update)
		d.step(listen)
	} else {
		d.step(update, quorum.Step{Kind: quorum.Stop, ID: uint64(m.ID)})
		d.step(listen, quorum.Step{Kind: quorum.Start, ID: uint64(m.ID), Name: m.Name})
	}
	if alone && !m.Learner && !listens {
		d.plan.Warnings = append(d.plan.Warnings,
			"the only voter is restarted: nothing can be written meanwhile")
	}
	if listens {
		d.verify(ActionUpdateMember)
	} else {
		d.verify(ActionReaddress)
	}
}
