package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/cli"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

var (
	// labelled matches the first line of a warning on a screen.
	labelled = regexp.MustCompile(`(?mi)^warning: +(.*)$`)
	// controls end a line of a terminal, or erase a progress bar.
	controls = regexp.MustCompile(`\r\n?|\x1b\[[0-9;?]*[A-Za-z]`)
	// elapsed is what differs between two runs of a command.
	elapsed = regexp.MustCompile(`\S+ ago\b`)
)

func flatten(text string) string {
	return elapsed.ReplaceAllString(strings.Join(strings.Fields(text), " "), "ago")
}

// warns [-undo SHELL | -preview] PATTERN steward ARGS...: expects the same warnings before the question, with
// --dry-run and with --yes, in text and in JSON, each once. One of them matches PATTERN; with !, there is
// none. SHELL undoes a real run. -preview leaves out the real runs, for a command that needs a machine.
func cmdWarns(t *testing.T, ts *testscript.TestScript, neg bool, args []string) {
	undo, isReal := "true", true
	switch args[0] {
	case "-undo":
		undo, args = args[1], args[2:]
	case "-preview":
		isReal, args = false, args[1:]
	}
	pattern, line := regexp.MustCompile(args[0]), args[1:]
	run := func(flags ...string) (screen string) {
		if code := exitCode(ts, slices.Concat(line, flags)); code != 0 {
			ts.Fatalf("%q: exit code %d", flags, code)
		}
		return ts.ReadFile("stderr") + ts.ReadFile("stdout")
	}
	screens, documents := map[string]string{}, map[string][]string{}
	both := func(flag, undo string) {
		screens[flag] = run(flag)
		ts.Check(ts.Exec("sh", "-ec", undo))
		run(flag, "-o", "json")
		var document struct{ Warnings []string }
		ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &document))
		documents[flag] = document.Warnings
		ts.Check(ts.Exec("sh", "-ec", undo))
	}
	screens["the question"] = declined(t, ts, line[1:])
	if specOf(line[1:]).Flag("dry-run") != nil {
		both("--dry-run", "true")
	}
	if isReal {
		both("--yes", undo)
	}
	var faults []string
	for flag, warnings := range documents {
		if neg && len(warnings) > 0 || !neg && !slices.ContainsFunc(warnings, pattern.MatchString) {
			faults = append(faults, flag+" -o json has the warnings ["+strings.Join(warnings, " | ")+"]")
		}
		for way, screen := range screens {
			for _, fault := range compareWarnings(screen, warnings) {
				faults = append(faults, way+", against "+flag+" -o json: "+fault)
			}
		}
	}
	if slices.Sort(faults); faults != nil {
		ts.Fatalf("the warnings differ:\n%s", strings.Join(faults, "\n"))
	}
}

// declined returns the terminal of a person who answers no to every question.
func declined(t *testing.T, ts *testscript.TestScript, args []string) string {
	ts.Check(ts.Exec("env"))
	keyboard, seen, tty := cli.Attended(t)
	exe, err := os.Executable()
	ts.Check(err)
	cmd := exec.Command(exe, args...)
	cmd.Args[0] = "steward" // testscript runs the program by its name
	cmd.Env, cmd.Dir = strings.Split(strings.TrimSpace(ts.ReadFile("stdout")), "\n"), ts.MkAbs(".")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	_, err = keyboard.WriteString("n\nn\n")
	ts.Check(err)
	_ = cmd.Run() // the screen says how it has ended
	const end = "end of the screen"
	_, err = tty.WriteString(end)
	ts.Check(err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !strings.Contains(seen(), end) {
		ts.Check(wait.Sleep(ctx, 10*time.Millisecond))
	}
	screen := controls.ReplaceAllString(seen(), "\n")
	if ts.Logf("[terminal]\n%s", screen); !strings.Contains(screen, "aborted; nothing was changed") {
		ts.Fatalf("the command has asked no question")
	}
	return screen
}

// compareWarnings returns how a screen differs from the warnings of a document.
func compareWarnings(screen string, warnings []string) (faults []string) {
	for _, w := range warnings {
		switch strings.Count(flatten(screen), flatten(w)) {
		case 0:
			faults = append(faults, "not on the screen: "+w)
		case 1:
		default:
			faults = append(faults, "repeated on the screen: "+w)
		}
	}
	for _, shown := range labelled.FindAllStringSubmatch(screen, -1) {
		begins := func(w string) bool { return strings.HasPrefix(flatten(w), flatten(shown[1])) }
		if !slices.ContainsFunc(warnings, begins) {
			faults = append(faults, "not in the document: "+shown[1])
		}
	}
	return faults
}

// TestEveryPlanKeepsItsWarnings puts one plan into each command that has --yes. It warns in every way that
// there is, also after its answer.
func TestEveryPlanKeepsItsWarnings(t *testing.T) {
	t.Parallel()
	want := []string{"of the source", "of the plan", "of a step", "of the result", "of the last check"}
	work := func(c *command.Call, failure error) error {
		c.Alert("%s", want[0])
		err := c.PreviewUnlessYes(func(p *term.Page) { p.Warn(want[:2]...) })
		term.Warn(c.Note, "%s", want[2])
		c.Note("routine")
		if failure == nil {
			err = errors.Join(err, c.Answer(map[string]int{"done": 1}, func(p *term.Page) { p.Warn(want[2:4]...) }))
		} else {
			c.Warn("%s", want[3])
		}
		c.Caution("%s", want[4])
		return errors.Join(err, failure)
	}
	run := func(spec *command.Spec, failure error, flags ...string) (stdout, stderr string) {
		var out, notes bytes.Buffer
		stub := &command.Spec{
			Name: "steward", Uses: spec.Uses,
			RunBare: func(_ context.Context, c *command.Call) error { return work(c, failure) },
		}
		command.NewTree(stub, session.Env{Stdout: &out, Stderr: &notes}).Run(t.Context(), flags...)
		return out.String(), notes.String()
	}
	tried := 0
	for _, spec := range app.Tree(confined()).Root.All() {
		if !slices.Contains(spec.Shown(), spec.Flag("yes")) {
			continue
		}
		tried++
		for _, failure := range []error{nil, errors.New("failed")} {
			for _, flags := range [][]string{nil, {"--yes"}, {"--yes", "-o", "json"}} {
				stdout, stderr := run(spec, failure, flags...)
				faults := compareWarnings(stderr+stdout, want)
				if len(flags) > 1 && failure == nil {
					var got struct {
						Done     int
						Warnings []string
					}
					if faults = nil; json.Unmarshal([]byte(stdout), &got) != nil || got.Done != 1 ||
						!slices.Equal(got.Warnings, want) {
						faults = []string{"the document is " + stdout}
					}
				}
				if faults != nil {
					t.Errorf("%s %q, error %v: %q", spec.Path(), flags, failure, faults)
				}
			}
		}
	}
	if tried < 25 {
		t.Errorf("only %d commands have --yes", tried)
	}
}

// specOf returns the command that a line begins with.
func specOf(words []string) *command.Spec {
	spec := app.Tree(confined()).Root
	for len(words) > 0 && spec.Find(words[0]) != nil {
		spec, words = spec.Find(words[0]), words[1:]
	}
	return spec
}
