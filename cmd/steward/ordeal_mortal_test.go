package main

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/internal/plan"
)

const (
	mortalName = "mortal-steward"
	// deathVariable lists the points at which mortalSteward dies, with commas.
	deathVariable = "STEWARD_TEST_DIE_AT"
	// reportVariable has a URL to which mortalSteward reports each point instead.
	reportVariable = "STEWARD_TEST_REPORT_TO"
	// announced is the point at which `restore plan` has printed the code, and has begun no step.
	announced = "announced"
)

var killedAt = regexp.MustCompile(`killed at "(.*)"\n`)

// mortalSteward is steward, except that it sends itself SIGKILL at points of [plan.Runner.Hook]. It exists in
// the test program only.
func mortalSteward() {
	planHook = reachPoint
	if os.Getenv(reportVariable) != "" {
		planHook = reportPoint
	}
	os.Exit(int(run(os.Args, os.Stdin, os.Stdout, announcements{})))
}

func reachPoint(point string) {
	if slices.Contains(strings.Split(os.Getenv(deathVariable), ","), point) {
		fmt.Fprintf(os.Stderr, "killed at %q\n", point)
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
}

// reportPoint returns when the test lets the command continue.
func reportPoint(point string) {
	answer, err := http.PostForm(os.Getenv(reportVariable), url.Values{"point": {point}})
	if err != nil {
		panic(err)
	}
	_ = answer.Body.Close()
}

// announcements is standard error, which reaches the points announced and "prints STEP".
type announcements struct{}

func (announcements) Write(text []byte) (int, error) {
	n, err := os.Stderr.Write(text)
	if restoreCode.Match(text) {
		reachPoint(announced)
	}
	step, _, _ := strings.Cut(string(text), ":")
	reachPoint("prints " + step)
	return n, err
}

// The moments of a step that leave different states behind: in the journal, in the store, on the machine.
var (
	doMoments = []string{
		"after local begin", "before do", "after do", "after local done", "after board done",
	}
	undoMoments = []string{
		"after local undoing", "before undo", "after undo", "after local undone", "after board undone",
	}
)

// pointsOf returns these moments of all steps, in the order of the steps.
func pointsOf(steps []plan.Step, moments ...string) (all []string) {
	for _, s := range steps {
		for _, moment := range moments {
			all = append(all, moment+" "+s.Name)
		}
	}
	return all
}

// reversibleSteps returns the steps before the first one that rules a rollback out.
func reversibleSteps(steps []plan.Step) []plan.Step {
	return steps[:slices.IndexFunc(steps, func(s plan.Step) bool { return s.Final })]
}

func stepsWhere(steps []plan.Step, keep func(plan.Step) bool) []plan.Step {
	return slices.DeleteFunc(slices.Clone(steps), func(s plan.Step) bool { return !keep(s) })
}
