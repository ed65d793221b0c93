package upgrade

import (
	"slices"

	"etcd-steward/membership"
)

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
