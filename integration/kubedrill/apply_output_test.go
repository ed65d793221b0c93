package kubedrill

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/kube"
)

// An applyOutput is what a command line has printed.
type applyOutput struct {
	r              *rig
	stdout, stderr string
}

// applyShell prepares a command line that finds steward and the plane's kubectl.
func applyShell(r *rig, line string) *exec.Cmd {
	bin := lab.BuiltDir()
	cmd := exec.CommandContext(r.t.Context(), "sh", "-c", "exec "+line)
	cmd.Env = append(r.environment(), fmt.Sprintf("PATH=%s:%[1]s/tools/kubernetes-%s:%[3]s", bin,
		lab.KubernetesVersion(), os.Getenv("PATH")))
	return cmd
}

// applyType runs a command line as a user types it. It fails if a Secret's value is shown unasked.
func applyType(r *rig, exit int, line string) applyOutput {
	r.t.Helper()
	o, got := applyTry(r, line)
	if got != exit {
		r.t.Fatalf("exit code %d, want %d", got, exit)
	}
	return o
}

// applyTry is applyType for any exit code.
func applyTry(r *rig, line string) (applyOutput, int) {
	r.t.Helper()
	var stdout, stderr strings.Builder
	cmd := applyShell(r, line)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	_ = cmd.Run()
	r.t.Logf("$ %s\n%s%s", line, &stdout, &stderr)
	o := applyOutput{r, stdout.String(), stderr.String()}
	if !strings.Contains(line, "--show-secrets") {
		o.lacks("(?i)hunter", "aHVudGVy", "eyJhbGci", "ZXlKaGJHY2")
	}
	return o, cmd.ProcessState.ExitCode()
}

// applyAt runs `steward kube apply` with a restore point.
func applyAt(r *rig, exit int, revision int64, args string) applyOutput {
	r.t.Helper()
	return applyType(r, exit, "steward kube apply "+toRevision(revision)+" "+args)
}

// words returns the output as one line, so that patterns do not depend on where it is wrapped.
func (o applyOutput) words() string { return strings.Join(strings.Fields(o.stdout+o.stderr), " ") }

func (o applyOutput) has(patterns ...string) applyOutput {
	o.r.t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(o.words()) {
			o.r.t.Errorf("the output lacks %q", p)
		}
	}
	return o
}

func (o applyOutput) lacks(patterns ...string) applyOutput {
	o.r.t.Helper()
	for _, p := range patterns {
		if regexp.MustCompile(p).MatchString(o.words()) {
			o.r.t.Errorf("the output has %q", p)
		}
	}
	return o
}

var applyCommand = regexp.MustCompile(`(?m)\b(steward kube|kubectl) .*$`)

// fits wants the standard output in 80 columns. Commands and differences are never wrapped.
func (o applyOutput) fits() applyOutput {
	o.r.t.Helper()
	for line := range strings.SplitSeq(o.stdout, "\n") {
		if len(line) > 80 && !applyCommand.MatchString(line) && !strings.Contains(line, " -> ") {
			o.r.t.Errorf("line of %d columns: %s", len(line), line)
		}
	}
	return o
}

// follow types the first command that the output advises after a text.
func (o applyOutput) follow(after string, exit int) applyOutput {
	o.r.t.Helper()
	_, rest, _ := strings.Cut(o.stdout+o.stderr, after)
	line := applyCommand.FindString(rest)
	if line == "" {
		o.r.t.Fatalf("no command follows %q", after)
	}
	return applyType(o.r, exit, line)
}

// An applyAnswer is the output of -o json, of `kube apply` or `kube diff`.
type applyAnswer struct {
	DryRun    bool `json:"dry_run"`
	Converged *bool
	Next      string
	Point     struct{ Revision int64 }
	Findings  []struct{ Component, Reason string }
	Objects   []struct {
		kube.Ref
		Object         kube.Ref
		Action, Change string
		Outcome, Next  string
		Controlled     bool
		Fields         []struct{ Path string }
	}
}

func (o applyOutput) answer() (a applyAnswer) {
	o.r.t.Helper()
	must(o.r.t, json.Unmarshal([]byte(o.stdout), &a))
	return a
}

// applyWants checks fields of a live object, given as pairs of a path and a value.
func applyWants(r *rig, path string, pairs ...string) {
	r.t.Helper()
	o := r.Get(r.t, path)
	if o == nil {
		r.t.Fatalf("%s does not exist", path)
	}
	for i := 0; i < len(pairs); i += 2 {
		if got := controlplane.Field(o, pairs[i]); got != pairs[i+1] {
			r.t.Errorf("%s: %s is %q, want %q", path, pairs[i], got, pairs[i+1])
		}
	}
}

func applyWantsNone(r *rig, paths ...string) {
	r.t.Helper()
	for _, path := range paths {
		if r.Get(r.t, path) != nil {
			r.t.Errorf("%s exists", path)
		}
	}
}

// An applySession is a running `steward kube apply` on a terminal.
type applySession struct {
	t        *testing.T
	keyboard io.Writer
	process  *lab.Process
}

func applyOnTerminal(r *rig, revision int64, args string) *applySession {
	r.t.Helper()
	cmd := applyShell(r, fmt.Sprintf("script -qefc 'steward kube apply %s %s' /dev/null",
		toRevision(revision), args))
	keyboard, err := cmd.StdinPipe()
	must(r.t, err)
	return &applySession{r.t, keyboard, lab.Start(r.t, "kube-apply", cmd)}
}

func (s *applySession) await(text string) {
	s.t.Helper()
	controlplane.Eventually(s.t, "the screen shows "+text, func() error {
		if screen := s.process.Tail(1 << 16); !strings.Contains(screen, text) {
			return fmt.Errorf("it shows:\n%s", screen)
		}
		return nil
	})
}

func (s *applySession) reply(line string) {
	s.t.Helper()
	s.await("Apply these objects?")
	_, err := io.WriteString(s.keyboard, line+"\n")
	must(s.t, err)
}

// ends waits for a text and for the end of the command.
func (s *applySession) ends(success bool, text string) {
	s.t.Helper()
	s.await(text)
	<-s.process.Done()
	s.t.Log(s.process.Tail(1 << 16))
	if err := s.process.Err(); (err == nil) != success {
		s.t.Errorf("the command ended with %v", err)
	}
}
