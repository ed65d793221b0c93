// Command suite runs one tier of the tests for the Makefile. docs/develop/testing.md describes the tiers.
//
// Unlike `go test ./...`, it compiles everything before the first server starts, keeps the test programs for
// the next run, and starts further tests only while a processor is idle.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
)

func main() {
	only := flag.String("run", "", "run only the test functions that match this regular expression")
	wrapper := flag.String("exec", "", "run each test program through this `program`")
	flag.Parse()
	if flag.NArg() < 2 {
		fmt.Fprintln(os.Stderr, "usage: suite [-run REGEXP] [-exec PROGRAM] main|system|race|soak PACKAGE...")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := runTier(ctx, os.Stdout, request{flag.Arg(0), flag.Args()[1:], *only, *wrapper})
	stop()
	if err != nil {
		if !errors.Is(err, errTestsFailed) {
			fmt.Fprintln(os.Stderr, "suite:", err)
		}
		os.Exit(1)
	}
}

// A request is what the command line asks for.
type request struct {
	tier     string
	patterns []string
	only     string
	wrapper  string
}

var errTestsFailed = errors.New("tests failed")

func runTier(ctx context.Context, out io.Writer, req request) error {
	tier, err := findTier(req.tier)
	if err != nil {
		return err
	}
	only, err := regexp.Compile(req.only)
	if err != nil {
		return err
	}
	bin, err := filepath.Abs("bin")
	if err != nil {
		return err
	}
	packages, err := selectTests(ctx, tier, req.patterns, only)
	if err != nil {
		return err
	}
	start := time.Now()
	_, _ = fmt.Fprintf(out, "%s: compiling the tests of %d packages\n", tier.name, len(packages))
	if err := compile(ctx, tier, packages, filepath.Join(bin, "tests")); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "%s: compiled in %v\n", tier.name, time.Since(start).Round(time.Second))
	jobs := split(tier, packages)
	base := filepath.Join("bin", "test-"+tier.name)
	log, err := os.Create(base + ".log")
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	report := newReport(out, log, jobs)
	schedule(ctx, jobs, tier.jobsPerCPU, func(j job) {
		if result := j.execute(ctx, tier, req.wrapper); ctx.Err() == nil {
			report.record(j, result)
		}
	})
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return report.conclude(base)
}
