package hint

import (
	"os"
	"testing"
)

func TestMoveAside(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, want := range []string{"etcd.old", "etcd.old-2", "etcd.old-3"} {
		if got := MoveAside("etcd").String(); got != "mv etcd "+want {
			t.Fatalf("got %q, want a move to %s", got, want)
		}
		if err := os.Mkdir(want, 0o700); err != nil {
			t.Fatal(err)
		}
	}
}
