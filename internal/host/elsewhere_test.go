package host

import "testing"

// TestEndedProcessIsElsewhere checks that a process that ends while it is inspected is not attributed to a
// machine below another root.
func TestEndedProcessIsElsewhere(t *testing.T) {
	m := &Machine{Root: t.TempDir()}
	if !m.isElsewhere(process{dir: "/proc/0"}) {
		t.Error("a process that has ended counts as the machine's")
	}
}
