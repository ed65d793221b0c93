package pod

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/steward/internal/command"
)

// TestFailedRestoreRests: a member that looks every second does not download its backup all the time.
func TestFailedRestoreRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		run := func(context.Context, command.Env, []string) error {
			attempts++
			time.Sleep(30 * time.Second)
			return errors.New("block 17 is damaged")
		}
		call, err := command.NewTree(Command(run), command.Env{Stderr: io.Discard}).Parse()
		if err != nil {
			t.Fatal(err)
		}
		m := &member{Call: call, options: &options{run: run}, etcd: &etcd{dir: t.TempDir()}}
		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
			err := m.restore(t.Context(), incident.Pod{}, incident.Choice{})
			if _, isPending := errors.AsType[pendingError](err); !isPending {
				t.Fatalf("got %v, want a reason to wait", err)
			}
		}
		if attempts != 4 {
			t.Errorf("%d attempts in ten minutes, want 4", attempts)
		}
	})
}
