package plan

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestTransitions tries every event on every kind of step with every mark, and compares the result with the
// table in docs/reference/checks.md. With STEWARD_UPDATE=1 it writes that table: read the difference.
func TestTransitions(t *testing.T) {
	events := []stepEvent{stepBegins, stepDone, stepFails, undoBegins, undoDone, undoFails}
	var table strings.Builder
	fmt.Fprint(&table, "| The step is |")
	for _, event := range events {
		fmt.Fprintf(&table, " %s |", event)
	}
	fmt.Fprint(&table, "\n|---|", strings.Repeat("---|", len(events)), "\n")
	for _, mark := range []Mark{"", Begun, Failed, DoneOK, Undoing, Undone} {
		fmt.Fprintf(&table, "| %s |", cmp.Or(string(mark), "not begun"))
		for _, event := range events {
			fmt.Fprintf(&table, " %s |", tryEvent(t, mark, event))
		}
		fmt.Fprintln(&table)
	}
	const path, begin, end = "../../docs/reference/checks.md", "<!-- transitions -->\n", "<!-- end -->"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(page), begin)
	have, after, ended := strings.Cut(rest, end)
	if !ok || !ended {
		t.Fatalf("%s has no place for the table", path)
	}
	if have == table.String() {
		return
	}
	if os.Getenv("STEWARD_UPDATE") == "" {
		t.Fatalf("the table in %s differs; STEWARD_UPDATE=1 writes this one:\n%s", path, &table)
	}
	page = []byte(before + begin + table.String() + end + after)
	if err := os.WriteFile(path, page, 0o644); err != nil { //nolint:gosec // a public page
		t.Fatal(err)
	}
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
