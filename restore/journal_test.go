package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestReadBack checks the comparison. TestPowerCuts has the disk that discards writes.
func TestReadBack(t *testing.T) {
	path := filepath.Join(t.TempDir(), journalName)
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := readBack(path, []byte("old")); err != nil {
		t.Error(err)
	}
	if err := readBack(path, []byte("new")); err == nil || !strings.Contains(err.Error(), "lost writes") {
		t.Errorf("got %v, want an error about lost writes", err)
	}
}
