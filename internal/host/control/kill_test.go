package control

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"etcd-steward/internal/host"
)

// killChanges are the settings that the killed child writes.
var killChanges = map[string]string{
	"name": "killed", "initial-cluster": "killed=https://10.9.9.9:2380", "initial-cluster-state": "bogus",
	"quota-backend-bytes": "77777",
}

// TestMain is also the child: with STEWARD_KILL it changes the tree below that directory, and says when it
// begins; with STEWARD_HANDS it runs on a machine, and holds and releases what runs there.
func TestMain(m *testing.M) {
	root := os.Getenv("STEWARD_KILL")
	if os.Getenv("STEWARD_HANDS") != "" {
		if err := hands(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if root == "" {
		os.Exit(m.Run())
	}
	found := host.Detect(root)
	e, err := found.Etcd("")
	if err == nil {
		fmt.Println("begin")
		_, err = Configure(found, e, killChanges, "k")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// killChild starts a child that changes a tree, and kills it some time after it began.
func killChild(t *testing.T, root string, after time.Duration) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(exe)
	cmd.Env = append(os.Environ(), "STEWARD_KILL="+root)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if !bufio.NewScanner(out).Scan() {
		t.Fatal("the child did not begin")
	}
	time.Sleep(after) // random: the kill must be safe at any moment
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
}

// hands holds, releases and starts the etcd of this machine.
func hands() error {
	ctx := context.Background()
	c := New(host.Detect("/"))
	e, err := c.Machine.Etcd("")
	if err != nil {
		return err
	}
	if err := errors.Join(c.Hold(ctx, e), c.Release(ctx, e), c.Start(ctx, e)); err != nil {
		return err
	}
	pid, err := c.Running(ctx, e)
	if err == nil && pid <= 0 {
		err = fmt.Errorf("running: %d", pid)
	}
	return err
}

// TestKillConfigure: killed at any moment, the same call completes it, and undoing it gives back the files of
// before.
func TestKillConfigure(t *testing.T) {
	for _, tree := range []string{"kubeadm", "kubespray-host", "flags", "yaml"} {
		t.Run(tree, func(t *testing.T) {
			t.Parallel()
			for after := range 6 {
				root := unpackMachine(t, tree)
				files := snapshot(t, root)
				killChild(t, root, time.Duration(after)*700*time.Microsecond)
				m := host.Detect(root)
				edits, err := Configure(m, only(t, root), killChanges, "k")
				if err != nil {
					t.Fatal(err)
				}
				if open := differences(only(t, root).Settings, killChanges); len(open) > 0 ||
					len(edits) == 0 {
					t.Errorf("not done: %v, %v", open, edits)
				}
				if err := UndoEdits(m, "k", edits); err != nil {
					t.Fatal(err)
				}
				now := snapshot(t, root)
				for path, text := range files {
					if now[path] != text {
						t.Errorf("%s was not restored:\n%s", path, now[path])
					}
				}
				if e := only(t, root); !slices.Equal(differences(e.Settings, killChanges),
					[]string{"initial-cluster", "initial-cluster-state", "name", "quota-backend-bytes"}) {
					t.Errorf("undone, and still set: %v", e.Settings)
				}
			}
		})
	}
}
