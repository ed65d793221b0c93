package rebuild

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/internal/fail"
)

// TestScratch checks that only directories of killed processes are removed, and that missing space is
// reported first.
func TestScratch(t *testing.T) {
	dir := t.TempDir()
	running, err := NewScratchDir(dir, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	left := filepath.Join(dir, "steward-scratch-left")
	if err := errors.Join(os.Mkdir(left, 0o700), os.WriteFile(filepath.Join(left, "db"), []byte("secret"),
		0o600), os.WriteFile(filepath.Join(dir, "mine"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	second, err := NewScratchDir(dir, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory of a killed process remains: %v", err)
	}
	for _, path := range []string{running.File.Name(), second.File.Name(), filepath.Join(dir, "mine")} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
	running.Remove(&err)
	second.Remove(&err)
	if names, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(names) != 1 {
		t.Errorf("left: %v, %v", names, err)
	}
	if s, err := NewScratchDir(dir, 1<<60); s != nil || err == nil || fail.AdviceOf(err).IsZero() {
		t.Errorf("an exabyte: %v, %v", s, err)
	}
}
