package restore

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// TestHintsOnOddPath pastes each hint into a shell. It must cure the error, and execute no part of the path.
func TestHintsOnOddPath(t *testing.T) {
	top := t.TempDir()
	odd := filepath.Join(top, "it's my $(touch ran)")
	data := filepath.Join(odd, "data")
	follow := func(check func() error) {
		t.Helper()
		err := check()
		commands := fail.AdviceOf(err).Commands()
		if len(commands) != 1 {
			t.Fatalf("%v: hint %q, want one command", err, fail.AdviceOf(err).String())
		}
		sh := exec.Command("sh", "-c", commands[0].String())
		sh.Dir = top
		if out, err := sh.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", commands[0], err, out)
		}
		if err := check(); err != nil {
			t.Fatalf("after %s: %v", commands[0], err)
		}
	}
	follow(func() error { _, err := newPlace(data, "id", "data"); return err })
	for _, name := range []string{"data", "wal"} {
		if err := os.MkdirAll(filepath.Join(odd, name, "something"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	follow(func() error { return refuseOccupied(data, "--data-dir") })

	// The path of an open directory has its name only once the error is explained.
	d, err := rootdir.OpenDir(odd)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	follow(func() error { return d.Explain(refuseOccupied(d.Join("wal"), "--wal-dir")) })

	if left, err := os.ReadDir(top); err != nil || len(left) != 1 {
		t.Errorf("the hints left %v, %v; want only %s", left, err, odd)
	}
}
