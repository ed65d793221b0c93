package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// emulator is a real terminal emulator of 80 by 24 characters.
type emulator struct {
	t      *testing.T
	socket string
}

// inTmux runs steward in an emulator. When it ends, the shell prints its exit code and whether the terminal's
// modes are the same as before.
func inTmux(t *testing.T, env []string, args ...string) emulator {
	t.Helper()
	lab.NeedPrograms(t, "tmux")
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	e := emulator{t, filepath.Join(t.TempDir(), "tmux")}
	// testscript runs the program by its name.
	script := `modes=$(stty -g); (exec -a steward "$@"); code=$?
		[ "$(stty -g)" = "$modes" ] && echo "terminal restored"; echo "exit code $code"; read -r`
	e.tmux(slices.Concat([]string{"-f", os.DevNull, "new-session", "-d", "-x", "80", "-y", "24", "env"}, env,
		[]string{"bash", "-c", script, "bash", exe}, args)...)
	t.Cleanup(func() { e.tmux("kill-server") })
	return e
}

func (e emulator) tmux(args ...string) string {
	e.t.Helper()
	out, err := exec.Command("tmux", append([]string{"-S", e.socket}, args...)...).CombinedOutput()
	if err != nil {
		e.t.Fatalf("tmux %s: %v: %s", args, err, out)
	}
	return string(out)
}

func (e emulator) press(keys ...string) { e.tmux(append([]string{"send-keys"}, keys...)...) }

// await returns the first screen that shows all texts, wherever their lines break.
func (e emulator) await(texts ...string) (screen string) {
	e.t.Helper()
	lab.Eventually(e.t, time.Minute, "the screen", func() error {
		screen = e.tmux("capture-pane", "-p")
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(screen), " "), text) {
				return fmt.Errorf("no %q on\n%s", text, screen)
			}
		}
		return nil
	})
	return screen
}

// TestWatch checks that --watch shows the current state, answers its keys, and restores the terminal however
// it ends.
func TestWatch(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	env := []string{"STEWARD_CONFIG=", "STEWARD_STORE="}
	args := []string{"health", "--watch", "--endpoints", c.Endpoint(0)}
	screen := inTmux(t, env, args...)
	screen.await("3 voters, 3 up, quorum 2: tolerates 1 more failure")
	c.Kill(2)
	if closed := screen.await("[unreachable]", "Enter details"); strings.Contains(closed, "next:") {
		t.Errorf("details are shown unasked:\n%s", closed)
	}
	screen.press("Enter")
	t.Log(screen.await("next:"))
	screen.press("?")
	screen.await("scroll by a screen")
	screen.press("q")
	if after := screen.await("terminal restored exit code 0"); strings.Contains(after, "scroll") {
		t.Errorf("the screen was not given back:\n%s", after)
	}

	screen = inTmux(t, env, args...)
	screen.await("q quit")
	screen.press("C-c")
	screen.await("steward: interrupted terminal restored exit code 130")

	cmd, _, seen := onTerminal(t, env, args...)
	awaitOutput := func(what, text string) {
		lab.Eventually(t, time.Minute, what, func() error {
			if !strings.Contains(seen(), text) {
				return fmt.Errorf("no %q in %q", text, seen())
			}
			return nil
		})
	}
	awaitOutput("the alternate screen", "\x1b[?1049h")
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if _ = cmd.Wait(); cmd.ProcessState.ExitCode() != int(fail.Interrupted) {
		t.Errorf("after SIGTERM: %v", cmd.ProcessState)
	}
	awaitOutput("the first screen", "\x1b[?1049l")
}
