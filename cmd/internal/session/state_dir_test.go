package session

import "testing"

// TestStateDirIsAbsolute checks that a relative directory is resolved: directories with the same relative
// name have different locks.
func TestStateDirIsAbsolute(t *testing.T) {
	t.Setenv("STEWARD_STATE", "state")
	c := New(Env{})
	seen := map[string]bool{}
	for range 2 {
		t.Chdir(t.TempDir())
		seen[c.StateDir()] = true
	}
	if len(seen) != 2 {
		t.Errorf("the state directories are %v, want two", seen)
	}
}
