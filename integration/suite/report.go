package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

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
	packages map[*selection]*progress
	verdicts []verdict
	log      io.Writer
	total    int // test functions
	finished int
	// namesSkips is for a person who has asked for particular tests, and needs to know what runs them.
	namesSkips bool
}

func newReport(out, log io.Writer) *report {
	return &report{out: out, log: log, start: time.Now(), packages: map[*selection]*progress{}}
}

// expect announces the jobs that are about to run.
func (r *report) expect(jobs []job) {
	before := r.total
	for _, j := range jobs {
		r.packages[j.selection] = cmp.Or(r.packages[j.selection], &progress{})
		r.packages[j.selection].pending++
		r.total += len(j.tests)
	}
	_, _ = fmt.Fprintf(r.out, "test functions to run: %d\n", r.total-before)
}

func (r *report) hasFailures() bool {
	return slices.ContainsFunc(r.verdicts, func(v verdict) bool { return v.outcome == failed })
}

func (r *report) record(j job, res result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := j.pkg.ImportPath
	r.verdicts = append(r.verdicts, verdictsOf(j, res)...)
	r.finished += len(j.tests)
	_, _ = fmt.Fprintf(r.log, "##### %s %s %v: %.1fs CPU, from %v to %v\n%s", j.tier.name, name, j.tests,
		res.cpu.Seconds(), res.started.Sub(r.start).Round(time.Second),
		time.Since(r.start).Round(time.Second), unmark.Replace(res.output))
	p := r.packages[j.selection]
	p.pending, p.cpu = p.pending-1, p.cpu+res.cpu
	if res.err != nil {
		p.failed = true
		_, _ = fmt.Fprintf(r.out, "%s%s: %v\n", digest(res.output), name, res.err)
	}
	if p.pending == 0 {
		word := "ok  "
		if p.failed {
			word = "FAIL"
		}
		_, _ = fmt.Fprintf(r.out, "%s  %-8s  %-42s %6.1fs CPU  %d/%d\n", word, j.tier.name, j.pkg.name,
			p.cpu.Seconds(), r.finished, r.total)
	}
}

func (r *report) ranInAnotherTier(skip verdict) bool {
	return slices.ContainsFunc(r.verdicts, func(v verdict) bool {
		return v.pkg == skip.pkg && v.outcome != skipped && slices.Equal(v.tests, skip.tests)
	})
}

// conclude writes base.times, prints the closing line, and returns its counts.
func (r *report) conclude(base string) (map[outcome]int, error) {
	slices.SortStableFunc(r.verdicts, func(a, b verdict) int { return cmp.Compare(b.took, a.took) })
	var times strings.Builder
	counts := map[outcome]int{}
	for _, v := range r.verdicts {
		if v.outcome == skipped && r.ranInAnotherTier(v) {
			continue
		}
		test := strings.Join(v.tests, "|")
		fmt.Fprintf(&times, "%.2f\t%s\t%s\t%s\t%s\n", v.took.Seconds(), v.outcome, v.pkg.ImportPath, test, v.tier.name)
		counts[v.outcome]++
		switch {
		case v.outcome == failed:
			_, _ = fmt.Fprintf(r.out, "failed: %s %s (%s)\n%s", v.pkg.ImportPath, test, v.tier.name, v.reason)
		case v.outcome == skipped && r.namesSkips:
			_, _ = fmt.Fprintf(r.out, "skipped: %s (%s): %s\n", test, v.tier.name, v.reason)
		}
	}
	err := os.WriteFile(base+".times", []byte(times.String()), 0o644)
	_, _ = fmt.Fprintf(r.out, "ran for %v; %s.log has all output, with the reason for each skip\n",
		time.Since(r.start).Round(time.Second), base)
	_, _ = fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", counts[passed], counts[failed], counts[skipped])
	return counts, err
}
