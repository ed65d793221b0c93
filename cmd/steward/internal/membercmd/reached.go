package membercmd

import (
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// A goal is the state of a member that a request asks for.
type goal struct {
	member string
	holds  func(membership.Member) bool
	text   string // follows the member's name
}

// isReached wants the member to work, too: a dead one with the right name is not what was asked for.
func (g goal) isReached(v *probe.View) bool {
	if g.holds == nil || v == nil {
		return false
	}
	c, err := membership.Read(v)
	if err != nil {
		return false
	}
	m, err := c.Find(g.member)
	return err == nil && c.Up(m) && g.holds(m)
}
