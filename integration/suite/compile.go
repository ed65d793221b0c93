package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// A build is one way to compile the test programs.
type build struct {
	dir   string // below bin/tests
	flags []string
	env   []string
}

var (
	plainBuild    = &build{}
	portableBuild = &build{dir: "portable", flags: []string{"-tags=portable"}}
	raceBuild     = &build{
		// Tests pass damaged files to bbolt, which trusts its pages. checkptr would make that fatal.
		dir: "race", flags: []string{"-race", "-gcflags=go.etcd.io/bbolt/...=-d=checkptr=0"},
		env: []string{"CGO_ENABLED=1"},
	}
)

// program returns the path of a test program. Go names it after the last element of the import path, so
// packages that share one go into different directories.
func (b *build) program(root string, p *testPackage) string {
	name := path.Base(p.ImportPath) + ".test"
	return filepath.Join(root, "bin", "tests", b.dir, strconv.Itoa(p.namesakes), name)
}

// compile builds the test programs, and says from time to time how far it is.
func compile(ctx context.Context, out io.Writer, selected []*selection) error {
	start := time.Now()
	programs := map[string]bool{}
	batches := map[string][]*selection{}
	for _, s := range selected {
		programs[s.program] = true
		dir := filepath.Dir(s.program)
		batches[dir] = append(batches[dir], s)
	}
	_, _ = fmt.Fprintf(out, "test programs to compile: %d\n", len(programs))
	done := make(chan error)
	go func() { done <- compileBatches(ctx, batches) }()
	for {
		select {
		case <-time.After(20 * time.Second):
			_, _ = fmt.Fprintf(out, "compiled %d of %d\n", countWritten(programs, start), len(programs))
		case err := <-done:
			if err == nil {
				_, _ = fmt.Fprintf(out, "compiled in %v\n", time.Since(start).Round(time.Second))
			}
			return err
		}
	}
}

func compileBatches(ctx context.Context, batches map[string][]*selection) error {
	for _, dir := range slices.Sorted(maps.Keys(batches)) {
		b := batches[dir][0].tier.build
		args := append([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", dir + "/"}, b.flags...)
		for _, s := range batches[dir] {
			args = append(args, s.pkg.ImportPath)
		}
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Env = slices.Concat(os.Environ(), []string{"GOGC=400"}, b.env)
		cmd.Stdout = os.Stderr
		cmd.Stderr = os.Stderr
		err := cmd.Run()
		if err != nil {
			return fmt.Errorf("compile tests: %w", err)
		}
	}
	return nil
}

// countWritten relies on Go, which also renews the time of a program that is up to date.
func countWritten(programs map[string]bool, since time.Time) (count int) {
	for program := range programs {
		info, err := os.Stat(program)
		if err == nil && info.ModTime().After(since) {
			count++
		}
	}
	return count
}
