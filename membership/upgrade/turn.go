package upgrade

import (
	"errors"
	"fmt"
	"slices"

	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
)

// CheckTurn returns why a member must not restart now, or nil. All other members must follow the leader, and
// be up to date. A rollback needs only a quorum of them.
func CheckTurn(c *membership.Cluster, own membership.ID, rollback bool) error {
	if len(c.Members) == 1 {
		return nil
	}
	if c.Leader == 0 {
		return errors.New("the cluster has no leader")
	}
	if rollback && len(c.Members) > 3 && c.Allow(quorum.Step{Kind: quorum.Stop, ID: uint64(own)}) == nil {
		return nil
	}
	others := c.Gates(own)
	gates := slices.Concat(others.Answering(), others.Applied(), others.Alarms("CORRUPT"))
	if len(gates) > 0 {
		return errors.New(gates[0].String())
	}
	for _, m := range c.Members {
		if m.ID != own && (!c.Up(m) || !m.Answer.Quorum || others.Behind(m.Answer) > 0) {
			return fmt.Errorf("%s does not keep up with the leader", m.Short())
		}
	}
	return nil
}

// Successor returns the member to which the leader hands over. That is the first one to restart, which need
// not hand over again.
func (b *Basis) Successor(c *membership.Cluster, rollback bool) (membership.Member, bool) {
	order := slices.Clone(b.Members)
	if rollback {
		slices.Reverse(order)
	}
	for _, planned := range order {
		if m, ok := c.Member(planned.ID); ok && m.ID != c.Leader && c.Up(m) {
			return m, true
		}
	}
	return membership.Member{}, false
}
