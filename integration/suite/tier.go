package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// A tier says which tests run, and how.
type tier struct {
	name       string
	includes   func(testFunction) bool
	subtests   string // a regular expression; "" runs all
	build      *build
	env        []string
	jobSize    int // test functions in one process
	jobsPerCPU int // at most; 0 runs one job at a time
	timeout    time.Duration
}

// oneThread applies to the servers and commands that tests start. Dozens of them share the processors, and
// with further threads each spends a third of its time looking for work. The tests themselves keep theirs.
const oneThread = "GOMAXPROCS=1"

// fewCollections trades memory for a fifth of the time of a short command.
const fewCollections = "GOGC=400"

const soakTimeout = 4 * time.Hour

// A testList has, for the directory of a package, some of its test functions. None stands for all.
type testList map[string][]string

var (
	//go:embed main.txt
	mainText string
	//go:embed guards.txt
	guardsText string
	//go:embed waiting.txt
	waitingText string
)

var (
	mainTests     = parseList(mainText)
	guardTests    = parseList(guardsText)
	waitingTests  = parseList(waitingText)
	portableTests = testList{"cmd/steward": {"TestNeedsLinux", "TestScripts"}}
	raceTests     = testList{
		"backup/coord": nil, "backup/envelope": nil, "backup/recorder": nil,
		"backup/store":        {"TestFile", "TestS3Multipart", "TestStalledServer", "TestStoreDies", "TestStoreComesBack"},
		"cmd/internal/daemon": nil, "cmd/internal/daemon/notify": nil, "internal/plan": nil, "internal/probe": nil,
	}
)

const laptopScripts = "^(create|list|verify|export|prune|copy|compact|keys|kube|fleet|moments|identity)$"

func parseList(text string) testList {
	list := testList{}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) > 0 {
			list[words[0]] = append(list[words[0]], words[1:]...)
		}
	}
	return list
}

func (l testList) includes(f testFunction) bool {
	names, listed := l[f.dir]
	return listed && (len(names) == 0 || slices.Contains(names, f.name))
}

func everyTest(testFunction) bool { return true }

// tiers returns all tiers. Every test function is in exactly one of the first three, where it may skip
// itself.
func tiers() []tier {
	plainEnv := []string{oneThread, fewCollections}
	// By default, the race detector sleeps for a second at each exit.
	raceEnv := []string{"GORACE=atexit_sleep_ms=0", oneThread}
	return []tier{
		{
			name: "main", includes: mainTests.includes,
			build: plainBuild, env: plainEnv, jobSize: 8, jobsPerCPU: 5, timeout: 10 * time.Minute,
		},
		{
			name:     "guards",
			includes: func(f testFunction) bool { return guardTests.includes(f) && !mainTests.includes(f) },
			build:    plainBuild, env: plainEnv,
			jobSize: 8, jobsPerCPU: 5, timeout: 10 * time.Minute,
		},
		{
			name:     "extended",
			includes: func(f testFunction) bool { return !mainTests.includes(f) && !guardTests.includes(f) },
			build:    plainBuild, env: plainEnv,
			jobSize: 8, jobsPerCPU: 5, timeout: 10 * time.Minute,
		},
		{
			name: "system", includes: func(f testFunction) bool { return f.marked },
			build: plainBuild, env: []string{"STEWARD_SYSTEM=1", oneThread, fewCollections},
			jobSize: 1, jobsPerCPU: 3, timeout: 20 * time.Minute,
		},
		{
			name: "race", includes: raceTests.includes,
			build: raceBuild, env: raceEnv, jobSize: 8, jobsPerCPU: 3, timeout: 15 * time.Minute,
		},
		{
			name: "portable", includes: portableTests.includes, subtests: laptopScripts,
			build: portableBuild, env: plainEnv,
			jobSize: 8, jobsPerCPU: 3, timeout: 10 * time.Minute,
		},
		{
			name: "race-all", includes: everyTest,
			build: raceBuild, env: raceEnv, jobSize: 8, jobsPerCPU: 3, timeout: 15 * time.Minute,
		},
		{
			name: "soak", includes: everyTest,
			build: plainBuild, env: []string{"STEWARD_SOAK=" + cmp.Or(os.Getenv("STEWARD_SOAK"), "5m")},
			jobSize: 1, timeout: soakTimeout,
		},
	}
}

func findTier(name string) (tier, error) {
	for _, t := range tiers() {
		if t.name == name {
			if os.Getenv("STEWARD_SOAK")+os.Getenv("STEWARD_SYSTEM") != "" { // a part of the soak
				t.timeout = soakTimeout
			}
			return t, nil
		}
	}
	return tier{}, fmt.Errorf("unknown tier %q", name)
}

// isRecorded reports whether passes can be reused later. That needs the fixed seeds which lab.Seed gives in
// CI. The soak never reuses any, and its logs of inputs would be huge.
func (t tier) isRecorded() bool { return os.Getenv("CI") != "" && t.timeout != soakTimeout }
