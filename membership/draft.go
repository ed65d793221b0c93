package membership

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/quorum"
)

// draft is a plan in the making, and what its steps mean for the quorum.
type draft struct {
	origin  Origin
	cluster *Cluster
	plan    plan.Plan
	basis   Basis
	sim     []quorum.Step
	index   []int // sim[i] is part of plan.Steps[index[i]]
}

// draft begins a plan, unless a precondition of the change, or one of more, refuses it.
func (o Origin) draft(c *Cluster, kind, title string, s scope, more ...Gate) (*draft, error) {
	warnings, err := PassGates(append(c.gates(s, o.LedSince), more...), o.Force,
		func(g Gate) hint.Text { return o.hint(c, g) })
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, c.Gates(s.leaves).Unchecked(o.View.Hashed)...)
	return &draft{
		origin: o, cluster: c, basis: basisOf(c),
		plan: plan.Plan{
			Kind: kind, Title: title, Cluster: c.ID.String(), Warnings: warnings,
			Made: o.View.At.UTC().Truncate(time.Second), MadeBy: o.Host,
		},
	}, nil
}

// step appends a step. Its effect on the quorum is simulated by finish.
func (d *draft) step(s plan.Step, effect ...quorum.Step) {
	s.Name = s.Action
	for _, e := range effect {
		d.sim, d.index = append(d.sim, e), append(d.index, len(d.plan.Steps))
	}
	d.plan.Steps = append(d.plan.Steps, s)
}

// finish simulates the plan, and adds the state after each step and warnings.
func (d *draft) finish() (p plan.Plan, err error) {
	model := d.cluster.model
	after, err := quorum.Simulate(model, d.sim)
	var r *quorum.Refusal
	if errors.As(err, &r) {
		rule := r.Rule
		switch {
		case r.Index >= 0:
			i := d.index[r.Index]
			rule = fmt.Sprintf("step %d (%s): %s", i+1, d.plan.Steps[i].Text, rule)
		case d.origin.View.SeesMinority():
			rule = "most voters cannot be seen from here, so it is unknown whether the change keeps the quorum"
		}
		return p, fail.Refused(errors.New("refused: "+rule), d.origin.instead(d.cluster, r.Safe))
	} else if err != nil {
		return p, err
	}
	before := model.State().Tolerates()
	lowest := before
	for i, a := range after {
		d.plan.Steps[d.index[i]].State = fmt.Sprintf("%s, %d may fail", a.State, a.State.Tolerates())
		lowest = min(lowest, a.State.Tolerates())
	}
	if n := len(after); n > 0 {
		last := after[n-1]
		if last.Warning != "" {
			d.plan.Warnings = append(d.plan.Warnings, "afterwards: "+last.Warning)
		}
		if lowest == 0 && before > 0 && last.State.Tolerates() > 0 {
			d.plan.Warnings = append(d.plan.Warnings, "during the change, the cluster tolerates no failure")
		}
	}
	if d.plan.Basis, err = json.Marshal(d.basis); err != nil {
		return p, err
	}
	return d.plan, nil
}
