package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// The changes of a state. Each is pure and can be repeated without changing more: after a lost answer it is
// applied again to the state that is then in the store.

const (
	maxEvents = 200
	maxCause  = 256 // characters of an error in a state
)

// An author is the machine that changes a state, and when.
type author struct {
	Machine
	at time.Time
}

// waitingError means that a step has to wait for others.
type waitingError struct{ steps []string }

func (e *waitingError) Error() string { return "waiting for " + strings.Join(e.steps, ", ") }

// A failedError is returned for a step that waits for a failed one.
type failedError struct {
	error
	party, cause string
}

var errClaimed = errors.New("another machine executes this part of the plan")

func newState(p *Plan, now time.Time) *State {
	return &State{
		Plan: p.ID, Phase: Open, Changed: now, Parties: map[string]*PartyState{},
		Steps: map[string]*StepState{},
	}
}

func (s *State) markOf(step string) Mark {
	if st := s.Steps[step]; st != nil {
		return st.Mark
	}
	return ""
}

// An eventKind is how the text of an event begins. The store has only the text, so these never change.
type eventKind string

const (
	rolledBackBy eventKind = "rolled back by "
	abandonedBy  eventKind = "abandoned"
)

func (s *State) addEvent(by author, format string, a ...any) {
	e := Event{At: by.at, Host: by.Host, What: shorten(fmt.Sprintf(format, a...), maxTextRune)}
	if len(s.Events) >= maxEvents { // the first one says who opened it
		s.Events = slices.Delete(s.Events, 1, len(s.Events)-maxEvents+2)
	}
	s.Events = append(s.Events, e)
}

// newestEvent returns ": " and the text of the newest event of a kind, or "".
func (s *State) newestEvent(kind eventKind) string {
	for _, e := range slices.Backward(s.Events) {
		if strings.HasPrefix(e.What, string(kind)) {
			return ": " + e.What
		}
	}
	return ""
}

// shorten cuts a text to at most n runes of valid UTF-8.
func shorten(text string, n int) string {
	runes := []rune(strings.ToValidUTF8(text, "?"))
	if len(runes) > n {
		runes = append(runes[:n-1], '…')
	}
	return string(runes)
}

// claimParty makes a party the author's.
func (s *State) claimParty(p *Plan, party string, takeOver bool, by author) error {
	have := s.Parties[party]
	switch {
	case have == nil:
		s.addEvent(by, "%s is executed on %s", party, by.Host)
	case have.Machine == by.Machine:
		have.Stopped, have.Why = time.Time{}, ""
		return nil
	case takeOver:
		s.addEvent(by, "%s is taken over from %s by %s", party, have.Machine.Host, by.Host)
	default:
		return fail.Refused(fmt.Errorf("party %s of plan %s belongs to %s, since %s: %w", party, p.ID,
			have.Machine.tellFrom(by.Machine), have.Claimed.UTC().Format(time.RFC3339), errClaimed),
			"run it there; if that machine is permanently lost, add --take-over")
	}
	s.Parties[party] = &PartyState{Machine: by.Machine, Claimed: by.at}
	return nil
}

// tellFrom names a machine so that it cannot be taken for this one.
func (m Machine) tellFrom(here Machine) string {
	if m.Host == here.Host {
		return fmt.Sprintf("a machine that is also called %s (machine ID %s)", m.Host, m.ID)
	}
	return m.Host
}

// checkOwner returns an error unless the party still belongs to the machine.
func (s *State) checkOwner(p *Plan, party string, m Machine) error {
	have := s.Parties[party]
	if have != nil && have.Machine == m {
		return nil
	}
	err := fmt.Errorf("party %s of plan %s is not claimed", party, p.ID)
	if have != nil {
		err = fmt.Errorf("party %s of plan %s was taken over by %s: %w", party, p.ID,
			have.Machine.tellFrom(m), errClaimed)
	}
	return fail.Refused(err, hint.F("{steward plan status %s}", p.ID))
}

// checkRunnable returns an error if no step of the plan can still begin.
func (s *State) checkRunnable(p *Plan, party string) error {
	switch s.Phase {
	case Open, Done:
		return nil
	case RollingBack:
		return fail.Refused(fmt.Errorf("plan %s is being rolled back%s", p.ID, s.newestEvent(rolledBackBy)),
			hint.F("{steward plan rollback %s --party %s}", p.ID, party))
	}
	why := map[Phase]eventKind{RolledBack: rolledBackBy, Abandoned: abandonedBy}[s.Phase]
	return fail.Refused(fmt.Errorf("plan %s is %s%s", p.ID, s.Phase, s.newestEvent(why)), "make a new one")
}

// missingBefore returns the steps directly before one that are not done.
func (s *State) missingBefore(p *Plan, step string) []string {
	return slices.DeleteFunc(s.awaited(p, step), func(b string) bool { return s.markOf(b) == DoneOK })
}

// begunAfter returns the steps that wait directly for one and are begun: they must be undone first.
func (s *State) begunAfter(p *Plan, step string) []string {
	return slices.DeleteFunc(p.Next(step), func(n string) bool {
		mark := s.markOf(n)
		return mark == "" || mark == Undone
	})
}

// permit returns why an event of a step cannot happen now: the plan's phase, another machine, or a
// [waitingError] with the steps that come first.
func (s *State) permit(p *Plan, step Step, event stepEvent, m Machine) error {
	if event == stepBegins {
		if err := s.checkRunnable(p, step.Party); err != nil {
			return err
		}
	}
	if err := s.checkOwner(p, step.Party, m); err != nil {
		return err
	}
	var first []string
	switch event {
	case stepBegins:
		if first = s.missingBefore(p, step.Name); len(first) > 0 {
			if err := s.failedBefore(p, step.Name); err != nil {
				return err
			}
		}
	case undoBegins:
		if s.Phase != RollingBack {
			return fail.Refused(fmt.Errorf("plan %s is %s%s", p.ID, s.Phase, s.newestEvent(abandonedBy)),
				hint.F("{steward plan status %s}", p.ID))
		}
		first = s.begunAfter(p, step.Name)
	}
	if len(first) > 0 {
		return &waitingError{first}
	}
	return nil
}

// failedBefore returns an error if a step that must be done before one has failed: waiting would be in vain.
func (s *State) failedBefore(p *Plan, step string) error {
	before := p.allBefore(step)
	for _, b := range p.Steps {
		st := s.Steps[b.Name]
		if st == nil || st.Mark != Failed || !before[b.Name] || slices.Contains(s.Late, b.Party) {
			continue
		}
		err := fmt.Errorf("step %q of plan %s, which comes before %q, failed on %s: %s", b.Name, p.ID, step,
			st.Host, st.Error)
		return fail.New(fail.Failed, &failedError{err, b.Party, st.Error},
			hint.F("fix the cause, resume there with: %s, then here; or go back: {steward plan rollback %s}",
				hint.F("{steward plan run %s --party %s}", p.ID, b.Party).Elsewhere(), p.ID))
	}
	return nil
}

// moveStep records an event of a step. The result is that of a step that is done, the cause that of a
// failure.
func (s *State) moveStep(p *Plan, step Step, event stepEvent, result json.RawMessage, cause string,
	by author,
) error {
	if err := s.permit(p, step, event, by.Machine); err != nil {
		return err
	}
	before := s.markOf(step.Name)
	mark, err := next(before, event, step)
	if err != nil {
		return fmt.Errorf("plan %s: %w", p.ID, err)
	}
	if mark == before && mark != Begun && mark != Undoing {
		return nil // recorded before
	}
	st := s.Steps[step.Name]
	if st == nil {
		st = &StepState{Began: by.at}
		s.Steps[step.Name] = st
	}
	st.Mark, st.Error = mark, shorten(cause, maxCause)
	switch event {
	case stepBegins:
		st.Host, st.Ended = by.Host, time.Time{}
	case stepDone:
		st.Ended, st.Result = by.at, result
	case stepFails:
		st.Ended = by.at
	case undoBegins:
		if before != Undoing {
			st.Undo = by.at
		}
	case undoDone:
		st.Undone, st.Left = by.at, s.Parties[step.Party].Left != ""
	}
	s.settlePhase(p, by)
	return nil
}

// phaseBySteps returns the phase that follows from the steps: an open plan is done when all that must be done
// is, and a rollback ends when all that was begun is undone.
func (s *State) phaseBySteps(p *Plan) Phase {
	switch s.Phase {
	case Open, Done:
		if slices.ContainsFunc(p.Steps, func(step Step) bool {
			return !step.Optional && !slices.Contains(s.Late, step.Party) && s.markOf(step.Name) != DoneOK
		}) {
			return Open
		}
		return Done
	case RollingBack, RolledBack:
		for _, st := range s.Steps {
			if st.Mark != Undone {
				return RollingBack
			}
		}
		return RolledBack
	}
	return s.Phase
}

func (s *State) settlePhase(p *Plan, by author) {
	phase := s.phaseBySteps(p)
	if phase == s.Phase {
		return
	}
	s.Phase = phase
	text := "done"
	if phase == RolledBack {
		text = "all that was begun is undone"
	}
	s.addEvent(by, "%s", text)
}

// beginRollback ends the plan: no step begins any more.
func (s *State) beginRollback(p *Plan, by author) error {
	switch s.Phase {
	case RollingBack, RolledBack:
		return nil
	case Done:
		return fail.Refused(fmt.Errorf("plan %s is done and cannot be rolled back", p.ID),
			"make a plan that reverts it")
	case Abandoned:
		return fail.Refused(fmt.Errorf("plan %s was closed%s", p.ID, s.newestEvent(abandonedBy)),
			hint.F("see what it had begun: {steward plan status %s}", p.ID))
	}
	for _, step := range p.Steps {
		if _, err := next(s.markOf(step.Name), undoBegins, step); err != nil {
			return p.onlyForward(s.partyOn(p, by.Machine, step.Party), err)
		}
	}
	s.Phase = RollingBack
	s.addEvent(by, "%s%s", rolledBackBy, by.Host)
	s.settlePhase(p, by)
	return nil
}

// onlyForward refuses a rollback because of a step that cannot be undone.
func (p *Plan) onlyForward(party string, why error) error {
	return fail.Refused(fmt.Errorf("plan %s can only go forward: %w", p.ID, why),
		hint.F("resume it: {steward plan run %s --party %s}", p.ID, party))
}

// partyOn returns the preferred party, unless the machine executes only other ones.
func (s *State) partyOn(p *Plan, m Machine, preferred string) string {
	for _, party := range append([]string{preferred}, p.Parties()...) {
		if have := s.Parties[party]; have != nil && have.Machine == m {
			return party
		}
	}
	return preferred
}

// leaveParty takes over a party whose machine is permanently lost, so that its steps count as undone.
func (s *State) leaveParty(p *Plan, party, reason string, by author) error {
	have := s.Parties[party]
	switch {
	case have.Machine == by.Machine && have.Left != "":
		return nil
	case !slices.ContainsFunc(p.Of(party), func(step Step) bool {
		mark := s.markOf(step.Name)
		return mark != "" && mark != Undone
	}):
		return nil // there is nothing to leave
	case have.Machine == by.Machine:
		return fail.Refused(fmt.Errorf("party %s of plan %s is executed on this machine", party, p.ID),
			hint.F("undo it: {steward plan rollback %s --party %s}", p.ID, party))
	}
	if err := s.claimParty(p, party, true, by); err != nil {
		return err
	}
	s.Parties[party].Left = reason
	s.addEvent(by, "what %s has begun on %s is left as it is: %s", party, have.Machine.Host, reason)
	return nil
}

// stopParty records that a run has ended before its part was done.
func (s *State) stopParty(party, why string, by author) {
	if have := s.Parties[party]; have != nil && have.Machine == by.Machine {
		have.Stopped, have.Why = by.at, shorten(why, maxCause)
	}
}

// abandon closes the plan and leaves everything as it is.
func (s *State) abandon(p *Plan, reason string, by author) error {
	switch {
	case s.Phase == Abandoned:
		return nil
	case s.Phase.Finished():
		return fail.Refused(fmt.Errorf("plan %s is %s already", p.ID, s.Phase), "")
	}
	s.Phase = Abandoned
	s.addEvent(by, "%s by %s: %s", abandonedBy, by.Host, reason)
	return nil
}
