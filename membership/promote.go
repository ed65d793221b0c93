package membership

import (
	"cmp"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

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
