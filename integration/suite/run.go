package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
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
	err = compile(ctx, out, selected)
	if err != nil {
		return err
	}
	records := openRecords(ctx, root, req.wrapper)
	jobs, reused := planJobs(selected, records, req.reuse)
	log, err := os.Create(req.log + ".log")
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	report := newReport(out, log, jobs)
	report.namesSkips = req.only != "" || !slices.Contains(req.patterns, allPackages)
	_, _ = fmt.Fprintf(out, "test functions to run: %d\n", report.total)
	schedule(ctx, jobs, func(j job) {
		res := j.execute(ctx, req.wrapper)
		if ctx.Err() != nil {
			return
		}
		res.err = errors.Join(res.err, records.save(j, res))
		report.record(j, res)
	})
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if req.reuse {
		_, _ = fmt.Fprintf(out, "not run, since their inputs are unchanged: %d that had passed, %d that had been skipped\n",
			reused[passed], reused[skipped])
	}
	return report.conclude(req.log)
}

// planJobs returns the jobs in their order, and counts the tests that it leaves out by their last outcome.
func planJobs(selected []*selection, records *records, reuse bool) ([]job, map[outcome]int) {
	var first, later []job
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
		later = append(later, split(s, others)...)
	}
	return append(first, later...), reused
}
