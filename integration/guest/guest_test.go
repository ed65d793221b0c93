package guest

import (
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestDisk checks that each kind of fault loses the writes that it promises to lose, and no others.
func TestDisk(t *testing.T) {
	lab.Soak(t)
	g := From(t, machines.Start(t, machines.Options{}).Machines[0])
	write := func(word string) { g.Script(t, "echo "+word+" >>/words; sync") }
	boot := func(after, want string) {
		t.Helper()
		g.Boot(t)
		if got := g.Script(t, "xargs </words"); got != want+"\n" {
			t.Errorf("after %s: got %q, want %q", after, got, want)
		}
	}
	g.BootRecording(t)
	write("first")
	first := g.Recorded(t)
	write("second")
	g.Script(t, "echo unsynced >>/words")
	g.PowerCut()
	boot("a power cut", "first second")

	g.DropWrites(t)
	write("dropped")
	g.PowerCut()
	boot("dropped writes", "first second")

	g.PowerCut()
	g.Rewind(t, first)
	boot("a rewind", "first")
}
