package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/cli"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// onTerminal starts steward in a terminal.
func onTerminal(t *testing.T, env []string, args ...string) (cmd *exec.Cmd, keyboard *os.File,
	seen func() string,
) {
	t.Helper()
	keyboard, seen, tty := cli.Attended(t)
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd = exec.Command(exe, args...)
	cmd.Args[0] = "steward" // testscript runs the program by its name
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return cmd, keyboard, seen
}

// TestPlansOnATerminal checks that --watch draws on a separate screen and leaves the final status on the
// terminal, that Ctrl-C at a question ends its line, and that a machine without the plan's code asks for it
// first, and again after a typo.
func TestPlansOnATerminal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	url := "file://" + filepath.Join(dir, "store")
	if err := os.Mkdir(filepath.Join(dir, "store"), 0o700); err != nil {
		t.Fatal(err)
	}
	env := []string{"STEWARD_CONFIG=", "STEWARD_STORE=" + url, "STEWARD_CLUSTER=main", "STEWARD_STATE=" +
		filepath.Join(dir, "state"), "WORLD=" + dir}
	st, err := store.Open(t.Context(), store.Config{URL: url})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	p, err := testPlan([]string{"m1/a", "m2/b<a"})
	if err != nil {
		t.Fatal(err)
	}
	runner := &plan.Runner{
		Board: r.Plans(plan.DocumentKind), Machine: plan.Machine{ID: "1", Host: "m1"},
		Dir:  filepath.Join(dir, "plans"),
		Lock: planstore.NewLock(st, "m1", time.Minute),
	}
	if err := runner.Open(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	wait := func(seen func() string, what, word string) {
		t.Helper()
		lab.Eventually(t, 20*time.Second, what, func() error {
			if !strings.Contains(seen(), word) {
				return fmt.Errorf("no %q in %q", word, seen())
			}
			return nil
		})
	}

	code, err := runner.Code(p.ID)
	if err != nil {
		t.Fatal(err)
	}
	cmd, keyboard, seen := onTerminal(t, env, "plan", "run", p.ID, "--party", "m1")
	wait(seen, "it asks for the code", "printed where the plan was made): ")
	fmt.Fprintln(keyboard, code.Reveal()[1:])
	wait(seen, "it notices the typo and asks again", "it has 23 characters instead of 24\r\nCode of plan")
	fmt.Fprintln(keyboard, strings.ToLower(code.Reveal()))
	wait(seen, "it asks", "[y/N] ")
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code != int(fail.Interrupted) {
		t.Errorf("exit code %d", code)
	}
	wait(seen, "the line of the question ends", "[y/N] \r\nsteward: interrupted")

	screen := inTmux(t, env, "plan", "status", "--watch")
	screen.await("possible until the plan is done", "q quit")
	screen.press("q")
	screen.await("possible until the plan is done", "exit code 0")

	screen = inTmux(t, env, "plan", "status", "--watch")
	screen.await("possible until the plan is done", "q quit")
	if err := runner.Close(t.Context(), p.ID, "seen enough"); err != nil {
		t.Fatal(err)
	}
	screen.await("abandoned", "exit code 0")
}
