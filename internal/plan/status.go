package plan

import (
	"slices"
	"time"
)

// Status is the progress of a plan on all its hosts, for people and scripts.
type Status struct {
	ID       string        `json:"id"`
	Kind     string        `json:"kind"`
	Title    string        `json:"title"`
	Cluster  string        `json:"cluster"`
	Made     time.Time     `json:"made"`
	MadeBy   string        `json:"made_by"`
	Phase    Phase         `json:"phase"` // "" if it was never opened
	Finished bool          `json:"finished"`
	Changed  time.Time     `json:"changed,omitzero"`
	Parties  []PartyStatus `json:"parties"`
	Events   []Event       `json:"events,omitempty"`
	// RollbackUntil is the first step that cannot be undone once it begins; "" if there is none. RollbackOver
	// means that a rollback is no longer possible.
	RollbackUntil string `json:"rollback_until,omitempty"`
	RollbackOver  bool   `json:"rollback_over"`
	// SecondsLeft estimates how long an open plan still takes if all its machines are at work; 0 if unknown.
	SecondsLeft int `json:"seconds_left,omitempty"`
	// Authenticated means that machines with the plan's code wrote the state; Problem is why this machine,
	// which has the code, does not believe it.
	Authenticated bool   `json:"authenticated"`
	Problem       string `json:"problem,omitempty"`
}

// PartyStatus is the progress of one party. Its Machine is zero if no machine executes it yet.
type PartyStatus struct {
	Party string `json:"party"`
	PartyState
	// Late means that the plan continues without it.
	Late  bool         `json:"late,omitempty"`
	Steps []StepStatus `json:"steps"`
}

// StepStatus is the progress of one step.
type StepStatus struct {
	Party    string `json:"-"` // that it is listed under
	Name     string `json:"name"`
	Text     string `json:"text"`
	Optional bool   `json:"optional,omitempty"`
	StepState
	// Waits are the steps that must be done (or, while the plan is rolled back, undone) before this one can
	// go on.
	Waits []string `json:"waits,omitempty"`
}

// Status returns the plan's status by its state.
func (p *Plan) Status(st *State) *Status {
	s := &Status{
		ID: p.ID, Kind: p.Kind, Title: p.Title, Cluster: p.Cluster, Made: p.Made, MadeBy: p.MadeBy,
		Phase: st.Phase, Finished: st.Phase.Finished(), Changed: st.Changed, Events: st.Events,
		SecondsLeft: p.secondsLeft(st, time.Now()),
	}
	for _, party := range p.Parties() {
		ps := PartyStatus{Party: party, Late: slices.Contains(st.Late, party)}
		if have := st.Parties[party]; have != nil {
			ps.PartyState = *have
		}
		for _, step := range p.Of(party) {
			ps.Steps = append(ps.Steps, st.stepStatus(p, step))
		}
		s.Parties = append(s.Parties, ps)
	}
	for _, step := range p.Order() {
		if step.Final && s.RollbackUntil == "" {
			s.RollbackUntil = step.Name
		}
		s.RollbackOver = s.RollbackOver || step.Final && st.markOf(step.Name) != ""
	}
	s.RollbackOver = s.RollbackOver || s.Phase == Done || s.Phase == Abandoned
	return s
}

// maxSeconds bounds the estimate of a step, which may come from a plan that is not authenticated.
const maxSeconds = 24 * 3600

// secondsLeft returns the expected time of the longest chain of steps that are not done.
func (p *Plan) secondsLeft(st *State, at time.Time) (left int) {
	if st.Phase != Open {
		return 0
	}
	ends := map[string]int{}
	for _, step := range p.Order() {
		if st.markOf(step.Name) == DoneOK || step.Optional || slices.Contains(st.Late, step.Party) {
			continue
		}
		begins, takes := 0, min(max(step.Seconds, 0), maxSeconds)
		for _, b := range p.Before(step.Name) {
			begins = max(begins, ends[b])
		}
		if st.markOf(step.Name) == Begun && takes > 0 {
			takes = max(1, takes-max(0, int(at.Sub(st.Steps[step.Name].Began).Seconds())))
		}
		ends[step.Name] = begins + takes
		left = max(left, begins+takes)
	}
	return left
}

// Behind returns the late parties that still have steps to do.
func (s *Status) Behind() (parties []string) {
	for _, party := range s.Parties {
		if party.Late && party.Steps[len(party.Steps)-1].Mark != DoneOK {
			parties = append(parties, party.Party)
		}
	}
	return parties
}

func (s *State) stepStatus(p *Plan, step Step) StepStatus {
	out := StepStatus{Party: step.Party, Name: step.Name, Text: step.Text, Optional: step.Optional}
	if st := s.Steps[step.Name]; st != nil {
		out.StepState = *st
	}
	switch {
	case s.Phase == RollingBack && out.Mark != "" && out.Mark != Undone:
		out.Waits = s.begunAfter(p, step.Name)
	case out.Mark == "" && (s.Phase == Open || s.Phase == Done):
		out.Waits = s.missingBefore(p, step.Name)
	}
	return out
}

// Underway returns the steps that a machine was doing or undoing when it last wrote the state. They are still
// under way, or their command was killed.
func (s *Status) Underway() []StepStatus {
	return s.selectSteps(func(step StepStatus) bool {
		return step.Mark == Begun || step.Mark == Undoing && step.Error == ""
	})
}

// Failed returns the steps whose last attempt to do or undo them failed.
func (s *Status) Failed() []StepStatus {
	return s.selectSteps(func(step StepStatus) bool { return step.Error != "" })
}

func (s *Status) selectSteps(want func(StepStatus) bool) []StepStatus {
	var all []StepStatus
	for _, party := range s.Parties {
		for _, step := range party.Steps {
			if want(step) {
				all = append(all, step)
			}
		}
	}
	return all
}
