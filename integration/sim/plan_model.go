package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"etcd-steward/internal/plan"
)

// An effect is how much of a step's work exists in the world.
type effect string

const (
	absent   effect = "absent"
	partial  effect = "partial"
	complete effect = "complete"
)

// A planModel compares what the store says of plans with what their actions have done.
type planModel struct {
	w      *world
	all    []*modelPlan
	newest *modelPlan // the one that the store calls open
	mu     sync.Mutex // guards effects and working: interrupted actions end together
}

type modelPlan struct {
	*plan.Plan
	maker   *host
	doubt   float64    // chance that an operator wants to roll back
	state   plan.State // as last stored
	effects map[string]effect
	working map[string]*process
}

func (p *modelPlan) effectOf(step string) effect { return cmp.Or(p.effects[step], absent) }

func markOf(s *plan.State, step string) plan.Mark {
	if st := s.Steps[step]; st != nil {
		return st.Mark
	}
	return ""
}

// The changes that docs/operate/plans.md allows, written down a second time.
var (
	nextPhases = map[plan.Phase][]plan.Phase{
		plan.Open: {plan.Done, plan.RollingBack, plan.RolledBack}, plan.RollingBack: {plan.RolledBack},
	}
	nextMarks = map[plan.Mark][]plan.Mark{
		"": {plan.Begun}, plan.Begun: {plan.DoneOK, plan.Failed, plan.Undoing},
		plan.Failed: {plan.Begun, plan.DoneOK, plan.Undoing}, plan.DoneOK: {plan.Undoing},
		plan.Undoing: {plan.Undone},
	}
)

func (m *planModel) finished() bool {
	return !slices.ContainsFunc(m.all, func(p *modelPlan) bool { return !p.state.Phase.Finished() })
}

func (m *planModel) noteWritten(key string) {
	name, _ := strings.CutPrefix(key, "coordination/plans/")
	kind := plan.DocumentKind(name)
	if kind != "plan-open" && kind != "plan-state" {
		return
	}
	raw, _, err := m.w.observer.Plans(plan.DocumentKind).Read(context.Background(), name)
	check(err)
	var doc struct {
		Plan     string // of the pointer to the open plan
		Sequence uint64
		Content  plan.State
	}
	check(json.Unmarshal(raw, &doc))
	id := cmp.Or(doc.Plan, doc.Content.Plan)
	p := m.all[slices.IndexFunc(m.all, func(p *modelPlan) bool { return p.ID == id })]
	if kind == "plan-state" {
		doc.Content.Sequence = doc.Sequence
		m.noteState(p, &doc.Content)
		return
	}
	if old := m.newest; old != nil && old != p && !old.state.Phase.Finished() {
		m.w.violated(onePlanState, "%s was opened while %s is %s", p.ID, old.ID, old.state.Phase)
	}
	m.newest = p
}

// noteState checks that a state follows from the one before, and says what is true of the world.
func (m *planModel) noteState(p *modelPlan, next *plan.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := &p.state
	if next.Sequence != old.Sequence+1 {
		m.w.violated(onePlanState, "%s: state %d replaces state %d", p.ID, next.Sequence, old.Sequence)
	}
	if next.Phase != old.Phase {
		m.w.event("model", "plan "+string(next.Phase), p.ID)
		if !slices.Contains(nextPhases[old.Phase], next.Phase) {
			m.w.violated(onePlanState, "%s was %s and is %s", p.ID, old.Phase, next.Phase)
		}
	}
	for _, step := range p.Steps {
		was, is := markOf(old, step.Name), markOf(next, step.Name)
		if is != was && !slices.Contains(nextMarks[was], is) || step.Final && is == plan.Undoing {
			m.w.violated(onePlanState, "%s: %s was %q and is %q", p.ID, step.Name, was, is)
		}
	}
	p.state = *next
	m.checkEffects(p)
}

func (m *planModel) checkEffects(p *modelPlan) {
	for _, step := range p.Steps {
		mark, got := markOf(&p.state, step.Name), p.effectOf(step.Name)
		if (mark == plan.DoneOK || p.state.Phase == plan.Done) && got != complete ||
			(mark == "" || mark == plan.Undone || p.state.Phase == plan.RolledBack) && got != absent {
			m.w.violated(onePlanState, "%s is %s and %s is %q, but its work is %s", p.ID, p.state.Phase,
				step.Name, mark, got)
		}
	}
}

// beginWork checks that this process alone may do or undo the step now.
func (m *planModel) beginWork(p *modelPlan, step plan.Step, goal effect, by *process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if owner := p.state.Parties[step.Party]; m.newest != p || p.working[step.Name] != nil || owner == nil ||
		owner.Machine.Host != by.name {
		m.w.violated(onePlanState, "%s works on %s of %s out of turn", by.name, step.Name, p.ID)
	}
	for _, other := range p.Steps {
		got := p.effectOf(other.Name)
		if goal == complete && slices.Contains(step.After, other.Name) && got != complete ||
			goal == absent && slices.Contains(other.After, step.Name) && got != absent {
			m.w.violated(onePlanState, "%s: %s becomes %s while %s is %s", p.ID, step.Name, goal, other.Name,
				got)
		}
	}
	p.working[step.Name], p.effects[step.Name] = by, partial
	m.checkEffects(p)
}

func (m *planModel) endWork(p *modelPlan, step plan.Step, left effect) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p.working[step.Name], p.effects[step.Name] = nil, left
}

func (m *planModel) checkEnd() {
	for _, p := range m.all {
		if m.checkEffects(p); !p.state.Phase.Finished() {
			m.w.violated(recovers, "%s is still %s", p.ID, p.state.Phase)
		}
	}
}
