// Command suite runs tiers of the tests for the Makefile. docs/develop/testing.md describes the tiers.
//
// Unlike `go test ./...`, it compiles everything before the first server starts, keeps the test programs for
// the next run, and starts further tests only while a processor is idle.
//
// With -reuse, it leaves out each test that has passed on the same inputs. It learns them as Go's test cache
// does, from the program's build ID and from the log of the files and variables that the test has used. That
// cache itself cannot serve here. It holds one result for a whole package, so that one failed journey would
// repeat all others, and it compares the times of files, which every build of steward changes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

// A request is what the command line asks for.
type request struct {
	// first are the tiers that must pass before any test of the other tiers starts.
	first    []string
	tiers    []string
	patterns []string
	only     string
	shard    shard
	wrapper  string
	reuse    bool
	log      string
}

func main() {
	var req request
	flag.StringVar(&req.only, "run", "", "run only the test functions that match this `regexp`")
	flag.StringVar(&req.wrapper, "exec", "", "run each test program through this `program`")
	flag.StringVar(&req.log, "log", "bin/test", "write `NAME`.log and NAME.times")
	flag.BoolVar(&req.reuse, "reuse", false, "leave out the tests that have passed on the same inputs")
	flag.Func("first", "run these `TIERS` before the others, and stop if a test fails", func(list string) error {
		req.first = strings.Split(list, ",")
		return nil
	})
	flag.Func("shard", "run only the part `I/N` of the tests", req.shard.parse)
	flag.Parse()
	if flag.NArg() < 2 {
		fmt.Fprintln(os.Stderr, "usage: suite [FLAGS] TIER[,TIER...] PACKAGE...")
		flag.PrintDefaults()
		os.Exit(2)
	}
	req.tiers = strings.Split(flag.Arg(0), ",")
	req.patterns = flag.Args()[1:]
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := runTiers(ctx, os.Stdout, req)
	stop()
	if err != nil {
		if !errors.Is(err, errTestsFailed) {
			fmt.Fprintln(os.Stderr, "suite:", err)
		}
		os.Exit(1)
	}
}
