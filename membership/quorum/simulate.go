package quorum

import (
	"fmt"
	"slices"
)

// Kind is what a step does.
type Kind string

// The kinds of steps.
const (
	AddLearner Kind = "add as learner"
	AddVoter   Kind = "add as voter"
	Start      Kind = "start"
	Stop       Kind = "stop" // or cut off, until its Start
	Promote    Kind = "promote"
	Remove     Kind = "remove"
)

// Step is one change, or a member's start or stop. For an addition, the plan chooses the ID.
type Step struct {
	Kind Kind
	ID   uint64
	Name string // of the member, for an addition
}

// After is the cluster after a step.
type After struct {
	Step    Step
	State   State
	Warning string // what is fragile in it, or ""
}

// Refusal is why a plan must not be executed, not even in part: its steps belong together.
type Refusal struct {
	Index int    // of the step; -1 if the cluster could not even begin
	Rule  string // what would be violated
	Safe  string // what would make it safe
}

// Error returns the rule and the number of the step.
func (r *Refusal) Error() string {
	if r.Index < 0 {
		return r.Rule
	}
	return fmt.Sprintf("step %d: %s", r.Index+1, r.Rule)
}

const (
	repairFirst = "bring a member back first, or remove a dead one"
	outdated    = "the plan is outdated: list the members again"
)

// Simulate returns the state after each step, or a [Refusal] of the first step that etcd would refuse or
// after which the cluster could not commit. A member that was added counts as down until its start.
func Simulate(c Cluster, steps []Step) ([]After, error) {
	if s := c.State(); !s.CanCommit() {
		return nil, &Refusal{
			Index: -1, Rule: fmt.Sprintf("the cluster has no quorum (%s)", s),
			Safe: "without a majority nothing can be changed: bring members back, or recover a survivor",
		}
	}
	var out []After
	for i, step := range steps {
		if r := c.simulate(step); r != nil {
			r.Index = i
			return out, r
		}
		s := c.State()
		out = append(out, After{Step: step, State: s, Warning: s.Warning()})
	}
	return out, nil
}

// simulate changes the cluster, or returns why the step is refused.
func (c *Cluster) simulate(s Step) *Refusal {
	if rule, safe := c.contradiction(s); rule != "" {
		return &Refusal{Rule: rule, Safe: safe}
	}
	if why := c.etcdRefuses(s); why != "" {
		return &Refusal{Rule: "etcd would refuse to " + string(s.Kind) + ": " + why, Safe: repairFirst}
	}
	next := Cluster{Members: slices.Clone(c.Members), Rules: c.Rules}
	next.apply(s)
	if st := next.State(); !st.CanCommit() {
		safe := repairFirst
		if s.Kind == AddVoter {
			safe = "add it as a learner, and promote it when it has caught up"
		}
		rule := fmt.Sprintf("to %s would leave the cluster unable to commit (%s)", s.Kind, st)
		return &Refusal{Rule: rule, Safe: safe}
	}
	*c = next
	return nil
}

// contradiction returns why a step makes no sense for these members, and what would; "" if it does.
func (c *Cluster) contradiction(s Step) (rule, safe string) {
	i := c.index(s.ID)
	adding := s.Kind == AddLearner || s.Kind == AddVoter
	named := func(m Member) bool { return s.Name != "" && m.Name == s.Name }
	switch {
	case adding && i >= 0:
		return fmt.Sprintf("member %x already exists", s.ID), outdated
	case adding && slices.ContainsFunc(c.Members, named):
		return fmt.Sprintf("a member named %s already exists", s.Name),
			"replace that member, or choose another name"
	case adding:
	case i < 0:
		return fmt.Sprintf("the cluster has no member %x", s.ID), outdated
	case s.Kind != Promote:
	case !c.Members[i].Learner:
		return fmt.Sprintf("member %x is already a voter", s.ID), outdated
	case !c.Members[i].Up:
		return fmt.Sprintf("learner %x is not up: as a voter it would only raise the quorum", s.ID),
			"start it and let it catch up, or remove it"
	case !c.allUp():
		return "another voter is down, and a further voter raises the quorum", repairFirst
	}
	return "", ""
}

func (c *Cluster) allUp() bool {
	return !slices.ContainsFunc(c.Members, func(m Member) bool { return !m.Learner && !m.Up })
}

func (c *Cluster) apply(s Step) {
	i := c.index(s.ID)
	switch s.Kind {
	case AddLearner, AddVoter:
		c.Members = append(c.Members, Member{ID: s.ID, Learner: s.Kind == AddLearner})
	case Start:
		c.Members[i].Up = true
		if c.Members[i].Name == "" {
			c.Members[i].Name = s.Name
		}
	case Stop:
		c.Members[i].Up = false
	case Promote:
		c.Members[i].Learner = false
	case Remove:
		c.Members = slices.Delete(c.Members, i, i+1)
	}
}

func (c *Cluster) index(id uint64) int {
	return slices.IndexFunc(c.Members, func(m Member) bool { return m.ID == id })
}
