package config

import (
	"os"
	"path/filepath"
	"testing"
)

// Root's daemon creates the state directory for its spool, after it has chosen its key.
func TestOwnKeyOutlastsNewStateDir(t *testing.T) {
	dir, own := t.TempDir(), filepath.Join(t.TempDir(), keyName)
	if !usesStateDir(dir, own) {
		t.Error("the directory's owner does not use it for a first key")
	}
	if err := os.WriteFile(own, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if usesStateDir(dir, own) {
		t.Error("a directory without a key displaces its owner's key")
	}
	if err := os.WriteFile(filepath.Join(dir, keyName), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, want := usesStateDir(dir, own), os.Geteuid() == 0; got != want {
		t.Errorf("with both keys, the daemon's is used: %t, want %t", got, want)
	}
}
