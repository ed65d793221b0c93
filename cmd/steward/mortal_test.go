package main

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/cmd/steward/internal/app"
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

// mortalSteward is steward, except that it sends itself SIGKILL at points of [plan.Runner.Hook]. It exists in
// the test program only, which integration/cli and integration/tlsway install on their machines.
func mortalSteward() {
	o := app.Defaults()
	o.Stderr, o.PlanHook = announcements{}, reachPoint
	if os.Getenv(reportVariable) != "" {
		o.PlanHook = reportPoint
	}
	os.Exit(int(app.Run(o, os.Args[1:])))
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
	if strings.Contains(string(text), "asks for this code: ") {
		reachPoint(announced)
	}
	step, _, _ := strings.Cut(string(text), ":")
	reachPoint("prints " + step)
	return n, err
}
