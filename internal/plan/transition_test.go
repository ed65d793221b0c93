package plan

import (
	"cmp"
	"testing"

	"etcd-steward/integration/manual"
)

// TestTransitions tries every event on every kind of step with every mark, and generates the manual's table
// from the results.
func TestTransitions(t *testing.T) {
	events := []stepEvent{stepBegins, stepDone, stepFails, undoBegins, undoDone, undoFails}
	titles := []string{"The step is"}
	for _, event := range events {
		titles = append(titles, string(event))
	}
	rows := [][]string{titles}
	for _, mark := range []Mark{"", Begun, Failed, DoneOK, Undoing, Undone} {
		row := []string{cmp.Or(string(mark), "not begun")}
		for _, event := range events {
			row = append(row, tryEvent(t, mark, event))
		}
		rows = append(rows, row)
	}
	manual.Table(t, "docs/develop/checks.md", "transitions", rows)
}

// tryEvent returns the cell of the table: the next mark, "-" if the event is refused, and a star if it is
// refused only where there is no way back.
func tryEvent(t *testing.T, mark Mark, event stepEvent) string {
	t.Helper()
	after, err := next(mark, event, Step{Name: "x"})
	optional, oerr := next(mark, event, Step{Name: "x", Optional: true})
	if optional != after || (oerr == nil) != (err == nil) {
		t.Errorf("%q of a step that is %q: %q, of an optional one %q", event, mark, after, optional)
	}
	final, ferr := next(mark, event, Step{Name: "x", Final: true})
	both, berr := next(mark, event, Step{Name: "x", Final: true, Optional: true})
	if both != final || (berr == nil) != (ferr == nil) {
		t.Errorf("%q of a final step that is %q: %q, of an optional one %q", event, mark, final, both)
	}
	if ferr == nil && (final == Undoing || final == Undone) {
		t.Errorf("%q makes a final step %s", event, final)
	}
	if err != nil {
		if after != mark || ferr == nil {
			t.Errorf("%q of a step that is %q is refused, and it becomes %q (%v)", event, mark, after, ferr)
		}
		return "-"
	}
	if again, err := next(after, event, Step{Name: "x"}); err != nil || again != after {
		t.Errorf("%q of a step that is %q, twice: %q, then %q (%v)", event, mark, after, again, err)
	}
	cell := cmp.Or(string(after), "not begun")
	if ferr != nil {
		return cell + " *"
	}
	if final != after {
		t.Errorf("%q of a step that is %q: %q, of a final one %q", event, mark, after, final)
	}
	return cell
}
