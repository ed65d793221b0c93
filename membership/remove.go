package membership

import (
	"fmt"
	"regexp"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/quorum"
)

// partyForm is what internal/plan accepts as the name of a party. Members choose their names freely.
var partyForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,57}$`)

// PartyOf returns the party of the machine on which a member runs.
func PartyOf(s Spec) string {
	if s.Name == Operator || !partyForm.MatchString(s.Name) {
		return "member-" + s.ID.String()
	}
	return s.Name
}

// Remove plans that a member leaves.
func (o Origin) Remove(who string) (p plan.Plan, err error) {
	c, m, err := o.find(who)
	if err != nil {
		return p, err
	}
	d, err := o.draft(c, KindRemove, "remove member "+m.String(),
		scope{leaves: m.ID, harmless: m.Learner || m.Answer == nil}, c.lastSpare(m)...)
	if err != nil {
		return p, err
	}
	d.basis.Removes = m.ID
	d.backup()
	if !m.Learner {
		d.moveLeader(m.Spec)
	}
	d.step(plan.Step{
		Action: ActionRepoint, Party: Operator,
		Text: "point this machine's API server to the other members, if it names that one",
	})
	d.remove(m, true)
	d.retire(PartyOf(m.Spec))
	return d.finish()
}

// lastSpare wants another voter to stay that may fail, if a healthy one is removed.
func (c *Cluster) lastSpare(m Member) []Gate {
	before := c.model.State()
	if m.Learner || !c.Up(m) || before.Tolerates() <= 0 {
		return nil
	}
	after := quorum.State{Voters: before.Voters - 1, Up: before.Up - 1, Quorum: quorum.Of(before.Voters - 1)}
	if after.Tolerates() > 0 || after.Voters < 2 {
		return nil
	}
	return []Gate{{
		Rule:     "the cluster keeps tolerating a failure",
		Evidence: fmt.Sprintf("without %s it would have %s, and tolerate no failure", m.Spec, after),
		Force:    true, Safe: hint.Plain("add another member first"), Fix: FixAddMember,
	}}
}
