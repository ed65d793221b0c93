package main

import (
	"flag"
	"testing"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
)

// TestStateDirIsAbsolute checks that a relative directory is resolved: directories with the same relative
// name have different locks.
func TestStateDirIsAbsolute(t *testing.T) {
	t.Setenv("STEWARD_STATE", "state")
	c := &command.Call{Context: cli.NewContext(cli.NewApp(), flag.NewFlagSet("x", flag.ContinueOnError), nil)}
	seen := map[string]bool{}
	for range 2 {
		t.Chdir(t.TempDir())
		seen[c.StateDir()] = true
	}
	if len(seen) != 2 {
		t.Errorf("the state directories are %v, want two", seen)
	}
}
