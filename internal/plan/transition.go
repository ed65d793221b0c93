package plan

import "fmt"

// Mark is how far a step has come.
type Mark string

// The marks, in the order in which a step goes through them. A step that was never begun has none.
const (
	Begun   Mark = "begun"
	Failed  Mark = "failed" // and may be begun again
	DoneOK  Mark = "done"
	Undoing Mark = "undoing"
	Undone  Mark = "undone"
)

// A stepEvent is what can happen to a step. Its text names it in hooks.
type stepEvent string

const (
	stepBegins stepEvent = "begin"
	stepDone   stepEvent = "done"
	stepFails  stepEvent = "failed"
	undoBegins stepEvent = "undoing"
	undoDone   stepEvent = "undone"
	undoFails  stepEvent = "undo failed"
)

// transitions has the next mark by event and present mark. What it lacks cannot happen. Every event can be
// repeated: after a lost answer it is recorded again. docs/develop/checks.md prints it.
var transitions = map[stepEvent]map[Mark]Mark{
	stepBegins: {"": Begun, Begun: Begun, Failed: Begun},
	stepDone:   {Begun: DoneOK, Failed: DoneOK, DoneOK: DoneOK},
	stepFails:  {Begun: Failed, Failed: Failed, DoneOK: DoneOK},
	undoBegins: {"": "", Begun: Undoing, Failed: Undoing, DoneOK: Undoing, Undoing: Undoing, Undone: Undone},
	undoDone:   {"": "", Undoing: Undone, Undone: Undone},
	undoFails:  {Undoing: Undoing},
}

// next returns the mark that a step has after an event, or why the event cannot happen.
func next(mark Mark, event stepEvent, step Step) (Mark, error) {
	after, ok := transitions[event][mark]
	if !ok {
		return mark, fmt.Errorf("step %q cannot become %q: it is %q", step.Name, event, mark)
	}
	if step.Final && (after == Undoing || after == Undone) {
		return mark, fmt.Errorf("step %q is %s and cannot be undone", step.Name, mark)
	}
	return after, nil
}
