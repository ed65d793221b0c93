package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

var errTestsFailed = errors.New("tests failed")

// runTiers runs the tests of the module in the working directory.
func runTiers(ctx context.Context, out io.Writer, req request) error {
	// Unlike os.Getwd, this resolves symbolic links, as make does. All paths in the tests' logs must agree.
	root, err := syscall.Getwd()
	if err != nil {
		return err
	}
	selected, err := selectTests(ctx, root, req)
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(req.log), 0o755)
	if err != nil {
		return err
	}
	log, err := os.Create(req.log + ".log")
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	r := &runner{req: req, records: openRecords(ctx, root, req.wrapper), report: newReport(out, log)}
	r.report.namesSkips = req.only != "" || !slices.Contains(req.patterns, allPackages)

	isFirst := func(s *selection) bool { return slices.Contains(req.first, s.tier.name) }
	later := slices.DeleteFunc(slices.Clone(selected), isFirst)
	err = r.run(ctx, selected[:len(selected)-len(later)])
	switch {
	case err != nil:
	case r.report.hasFailures() && len(later) > 0:
		_, _ = fmt.Fprintf(out, "not run, since a cheaper test has failed: %s\n", strings.Join(req.tiers, ", "))
	default:
		err = r.run(ctx, later)
	}
	if err != nil {
		return err
	}
	return r.conclude()
}

// A runner is the state of one request.
type runner struct {
	req     request
	records *records
	report  *report
	// reusedPasses and reusedSkips count the tests that -reuse has left out.
	reusedPasses, reusedSkips int
}

// run compiles and runs some of the request's tests. A failed test is no error here, but part of the report.
func (r *runner) run(ctx context.Context, selected []*selection) error {
	if len(selected) == 0 {
		return nil
	}
	err := compile(ctx, r.report.out, selected)
	if err != nil {
		return err
	}
	jobs, reused := planJobs(selected, r.records, r.req.reuse)
	r.reusedPasses += reused[passed]
	r.reusedSkips += reused[skipped]
	r.report.expect(jobs)
	schedule(ctx, jobs, func(j job) {
		res := j.execute(ctx, r.req.wrapper)
		if ctx.Err() != nil {
			return
		}
		res.err = errors.Join(res.err, r.records.save(j, res))
		r.report.record(j, res)
	})
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return nil
}

func (r *runner) conclude() error {
	if r.req.reuse {
		_, _ = fmt.Fprintf(r.report.out,
			"not run, since their inputs are unchanged: %d that had passed, %d that had been skipped\n",
			r.reusedPasses, r.reusedSkips)
	}
	counts, err := r.report.conclude(r.req.log)
	switch {
	case err != nil:
		return err
	case counts[failed] > 0:
		return errTestsFailed
	case r.req.only != "" && counts[passed]+r.reusedPasses == 0 && counts[skipped]+r.reusedSkips > 0:
		return fmt.Errorf("every test that matches %q was skipped", r.req.only)
	}
	return nil
}

// planJobs returns the jobs in their order: those that failed last time, those that mostly wait, and the
// rest. It counts the tests that it leaves out by their last outcome.
func planJobs(selected []*selection, records *records, reuse bool) ([]job, map[outcome]int) {
	var first, waiting, later []job
	reused := map[outcome]int{}
	for _, s := range selected {
		var failedBefore, others []string
		for _, test := range s.tests {
			last := records.load(s, test)
			switch {
			case last.Outcome == failed:
				failedBefore = append(failedBefore, test)
			case reuse && records.isCurrent(s, last):
				reused[last.Outcome]++
			default:
				others = append(others, test)
			}
		}
		first = append(first, split(s, failedBefore)...)
		for _, j := range split(s, others) {
			if j.mostlyWaits() {
				waiting = append(waiting, j)
			} else {
				later = append(later, j)
			}
		}
	}
	return slices.Concat(first, waiting, later), reused
}
