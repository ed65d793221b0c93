package kubedrill

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/restore/kube/converge"
)

// blocking is the state of a sight that matches every finding that prevents a green verdict.
const blocking converge.State = "blocking"

// A sight describes a finding. Empty fields match anything.
type sight struct {
	check     string
	state     converge.State
	component converge.Component
	about     string // part of the object, node, reason, message, evidence or next command
}

func describeFinding(f converge.Finding) string {
	return fmt.Sprintf("%s %s [%s] %v %s %s: %s %s; next: %s", f.State, f.Check, f.Component, f.Object,
		f.Node, f.Reason, f.Message, f.Evidence, f.Next)
}

func (s sight) matches(f converge.Finding) bool {
	return (s.check == "" || s.check == f.Check) && (s.component == "" || s.component == f.Component) &&
		(s.state == "" || s.state == f.State || s.state == blocking && f.State.Blocks()) &&
		strings.Contains(describeFinding(f), s.about)
}

// A verifyEvent is a line of `steward kube verify -o json`.
type verifyEvent struct {
	converge.Finding
	Event      string
	Seconds    float64
	Reconciled bool
	Findings   []converge.Finding
	line       json.RawMessage
}

// A verifyWatch follows a run of `steward kube verify`.
type verifyWatch struct {
	seen    []converge.Finding // every event so far
	current map[converge.FindingID]converge.Finding
	seconds float64     // at the end of a round; 0 within one
	result  verifyEvent // after green or red

	t      *testing.T
	cmd    *exec.Cmd
	events chan verifyEvent
	stderr strings.Builder
}

// watchVerify starts the command. Unless args set --wait, it waits as long as any test does.
func watchVerify(r *rig, args ...string) *verifyWatch {
	if !slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--wait") }) {
		args = append(args, "--wait="+controlplane.Patience.String())
	}
	w := &verifyWatch{
		t: r.t, cmd: r.command(append([]string{"kube", "verify", "-o", "json"}, args...)...),
		events: make(chan verifyEvent, 1<<12), current: map[converge.FindingID]converge.Finding{},
	}
	w.cmd.Stderr = &w.stderr
	w.cmd.Cancel, w.cmd.WaitDelay = w.interrupt, controlplane.Patience
	out, err := w.cmd.StdoutPipe()
	must(r.t, err)
	must(r.t, w.cmd.Start())
	go func() {
		defer close(w.events)
		for lines := json.NewDecoder(out); ; {
			var e verifyEvent
			if lines.Decode(&e.line) != nil || json.Unmarshal(e.line, &e) != nil {
				return
			}
			w.events <- e
		}
	}()
	r.t.Cleanup(func() { w.exitCode() })
	return w
}

func (w *verifyWatch) interrupt() error { return w.cmd.Process.Signal(os.Interrupt) }

// next reads one event, and reports whether there was one.
func (w *verifyWatch) next() bool {
	e, ok := <-w.events
	switch w.seconds = e.Seconds; e.Event {
	case "finding":
		w.seen, w.current[e.ID()] = append(w.seen, e.Finding), e.Finding
	case "cleared":
		delete(w.current, e.ID())
	case "result":
		w.result = e
	}
	return ok
}

// exitCode waits for the command to end.
func (w *verifyWatch) exitCode() int {
	for w.next() {
	}
	_ = w.cmd.Wait()
	return w.cmd.ProcessState.ExitCode()
}

func (w *verifyWatch) fatalf(format string, args ...any) {
	w.t.Helper()
	_ = w.interrupt()
	code := w.exitCode()
	var text strings.Builder
	for _, f := range w.seen {
		fmt.Fprintln(&text, "seen:", describeFinding(f))
	}
	for _, f := range converge.Blocking(w.result.Findings) {
		fmt.Fprintln(&text, "left:", describeFinding(f))
	}
	w.t.Fatalf("kube verify (exit code %d): %s\n%s%s", code, fmt.Sprintf(format, args...), &text, &w.stderr)
}

// await waits until each sight has been reported.
func (w *verifyWatch) await(want ...sight) {
	w.t.Helper()
	for _, s := range want {
		for !slices.ContainsFunc(w.seen, s.matches) {
			if !w.next() {
				w.fatalf("never reported %+v", s)
			}
		}
	}
}

// green waits for the verdict "reconciled", with each sight among its findings.
func (w *verifyWatch) green(want ...sight) {
	w.t.Helper()
	if w.exitCode() != 0 || !w.result.Reconciled || len(converge.Blocking(w.result.Findings)) > 0 {
		w.fatalf("false alarm")
	}
	w.concluded(want...)
}

// red waits for exit code 3, with each sight among the last findings. That can take all of --wait.
func (w *verifyWatch) red(want ...sight) {
	w.t.Helper()
	if w.exitCode() != 3 || w.result.Reconciled {
		w.fatalf("want exit code 3")
	}
	w.concluded(want...)
}

func (w *verifyWatch) concluded(want ...sight) {
	w.t.Helper()
	for _, s := range want {
		if !slices.ContainsFunc(w.result.Findings, s.matches) {
			w.fatalf("the result lacks %+v", s)
		}
	}
}
