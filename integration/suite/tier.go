package main

import (
	"cmp"
	"fmt"
	"os"
	"time"
)

// A tier says which tests run, and how.
type tier struct {
	name       string
	markedOnly bool // only the test functions that call one of marks
	race       bool
	env        []string
	jobSize    int // test functions in one process
	jobsPerCPU int // at most; 0 runs one job at a time
	timeout    time.Duration
}

// oneThread applies to the servers and commands that tests start. Dozens of them share the processors, and
// with further threads each spends a third of its time looking for work. The tests themselves keep theirs.
const oneThread = "GOMAXPROCS=1"

const soakTimeout = 4 * time.Hour

func findTier(name string) (tier, error) {
	for _, t := range []tier{
		{name: "main", env: []string{oneThread}, jobSize: 8, jobsPerCPU: 5, timeout: 10 * time.Minute},
		{
			name: "system", markedOnly: true, env: []string{"STEWARD_SYSTEM=1", oneThread},
			jobSize: 1, jobsPerCPU: 3, timeout: 20 * time.Minute,
		},
		{
			// By default, the race detector sleeps for a second at each exit.
			name: "race", race: true, env: []string{"GORACE=atexit_sleep_ms=0", oneThread},
			jobSize: 8, jobsPerCPU: 3, timeout: 15 * time.Minute,
		},
		{
			name: "soak", env: []string{"STEWARD_SOAK=" + cmp.Or(os.Getenv("STEWARD_SOAK"), "5m")},
			jobSize: 1, timeout: soakTimeout,
		},
	} {
		if t.name == name {
			if os.Getenv("STEWARD_SOAK")+os.Getenv("STEWARD_SYSTEM") != "" { // a part of the soak
				t.timeout = soakTimeout
			}
			return t, nil
		}
	}
	return tier{}, fmt.Errorf("unknown tier %q", name)
}
