package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// With -test.v=test2json, the testing package frames its own lines, so that a test's output cannot pass for
// one. Subtests are not counted.
const frame = "\x16"

var verdictLine = regexp.MustCompile(frame + `--- (PASS|FAIL|SKIP): ([^/\s]+) \((\S+s)\)`)

type verdict struct {
	pkg, test, outcome string
	took               time.Duration
	lastWords          string // of a test that has failed
}

// progress is the state of a package whose jobs are running.
type progress struct {
	pending int
	cpu     time.Duration
	failed  bool
}

// A report collects the results of jobs, and prints a line for each package.
type report struct {
	mu       sync.Mutex
	out      io.Writer
	start    time.Time
	packages map[*testPackage]*progress
	verdicts []verdict
	log      io.Writer
}

func newReport(out, log io.Writer, jobs []job) *report {
	r := &report{out: out, log: log, start: time.Now(), packages: map[*testPackage]*progress{}}
	for _, j := range jobs {
		r.packages[j.pkg] = cmp.Or(r.packages[j.pkg], &progress{})
		r.packages[j.pkg].pending++
	}
	return r
}

func (r *report) record(j job, res result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name, failed := j.pkg.ImportPath, false
	output := strings.ReplaceAll(res.output, frame, "")
	for _, m := range verdictLine.FindAllStringSubmatch(res.output, -1) {
		took, _ := time.ParseDuration(m[3])
		v := verdict{pkg: name, test: m[2], outcome: m[1], took: took}
		if v.outcome == "FAIL" {
			v.lastWords, failed = lastWords(output, v.test), true
		}
		r.verdicts = append(r.verdicts, v)
	}
	if res.err != nil && !failed { // a timeout, a crash, or the wrapper
		r.verdicts = append(r.verdicts, verdict{pkg: name, test: strings.Join(j.tests, "|"), outcome: "FAIL"})
	}
	_, _ = fmt.Fprintf(r.log, "##### %s %v: %.1fs CPU\n%s", name, j.tests, res.cpu.Seconds(), output)
	p := r.packages[j.pkg]
	p.pending, p.cpu = p.pending-1, p.cpu+res.cpu
	if res.err != nil {
		p.failed = true
		_, _ = fmt.Fprintf(r.out, "%s%s: %v\n", digest(output), name, res.err)
	}
	if p.pending == 0 {
		word := "ok  "
		if p.failed {
			word = "FAIL"
		}
		_, _ = fmt.Fprintf(r.out, "%s  %-50s %6.1fs CPU\n", word, name, p.cpu.Seconds())
	}
}

var (
	routineLine = regexp.MustCompile(`^\s*(=== |--- PASS|--- SKIP)`)
	messageLine = regexp.MustCompile(`^ +\w+\.go:\d+: `)
)

// digest shortens the output of a failed job. A test with machines logs thousands of lines, and Go does not
// mark the one that failed it. So this keeps the last message of each line of code, cut in the middle.
func digest(output string) string {
	const edge = 1000
	var messages []string
	for line := range strings.Lines(output) {
		switch place := messageLine.FindString(line); {
		case routineLine.MatchString(line):
		case place != "":
			messages = slices.DeleteFunc(messages, func(m string) bool { return strings.HasPrefix(m, place) })
			messages = append(messages, line)
		case strings.HasPrefix(line, "        ") && len(messages) > 0:
			messages[len(messages)-1] += line
		default:
			messages = append(messages, line)
			if strings.HasPrefix(line, "--- FAIL") && len(messages) > 1 {
				messages[len(messages)-2] = "\n" + messages[len(messages)-2] // no later message replaces it
			}
		}
	}
	for i, m := range messages {
		messages[i] = shorten(m, edge)
	}
	return strings.Join(messages, "")
}

// lastWords returns the end of what the files of a test have said before it failed. It is repeated at the end
// of the run, since a CI service may show only that. The lab's logs of servers follow a failure, and are
// left out.
func lastWords(output, test string) string {
	const kept, edge = 2, 600
	output, _, _ = strings.Cut(output, "--- FAIL: "+test+" (")
	var messages []string
	for line := range strings.Lines(output) {
		switch {
		case messageLine.MatchString(line):
			messages = append(messages, line)
		case strings.HasPrefix(line, "        ") && len(messages) > 0:
			messages[len(messages)-1] += line
		}
	}
	messages = slices.DeleteFunc(messages, func(m string) bool {
		return !strings.Contains(messageLine.FindString(m), "_test.go:")
	})
	var words strings.Builder
	for _, m := range messages[max(0, len(messages)-kept):] {
		words.WriteString(shorten(m, edge))
	}
	return words.String()
}

// shorten keeps that many bytes at each end of a message.
func shorten(message string, edge int) string {
	if len(message) <= 2*edge {
		return message
	}
	return message[:edge] + " [...] " + message[len(message)-edge:]
}

// conclude writes base.times, and prints the closing line.
func (r *report) conclude(base string) error {
	slices.SortStableFunc(r.verdicts, func(a, b verdict) int { return cmp.Compare(b.took, a.took) })
	var times strings.Builder
	var passed, failed, skipped int
	for _, v := range r.verdicts {
		fmt.Fprintf(&times, "%.2f\t%s\t%s\t%s\n", v.took.Seconds(), v.outcome, v.pkg, v.test)
		switch v.outcome {
		case "PASS":
			passed++
		case "SKIP":
			skipped++
		default:
			failed++
			_, _ = fmt.Fprintf(r.out, "failed: %s %s\n%s", v.pkg, v.test, v.lastWords)
		}
	}
	err := os.WriteFile(base+".times", []byte(times.String()), 0o644)
	_, _ = fmt.Fprintf(r.out, "ran for %v; %s.log has all output, with the reason for each skip\n",
		time.Since(r.start).Round(time.Second), base)
	_, _ = fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", passed, failed, skipped)
	if err == nil && failed > 0 {
		return errTestsFailed
	}
	return err
}
