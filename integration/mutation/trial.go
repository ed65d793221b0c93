package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// An outcome is what became of a mutant.
type outcome int

const (
	invalid outcome = iota // it does not compile, and does not count
	killed
	hung // killed by the limit on CPU time
	survived
)

const (
	// cpuSeconds ends a mutant that loops. Unlike a timeout, it is not reached because the machine is busy.
	cpuSeconds = "--cpu=30"
	// addressSpace ends a mutant that allocates in its loop, before the kernel kills something else.
	addressSpace = "--as=6000000000"
)

func (s subject) runTests(ctx context.Context, flags ...string) (output string, _ error) {
	cmd := exec.CommandContext(ctx, "go", append(append([]string{
		"test", "-short", "-failfast", "-count=1", "-trimpath", "-vet=off", "-timeout", "0",
		"-exec", "prlimit " + cpuSeconds + " " + addressSpace, "-run", s.tests, "-skip", s.skip,
	}, flags...), "./"+filepath.Dir(s.pattern))...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// checkPasses returns an error if the tests fail without a mutation. They would seem to kill every mutant.
func (s subject) checkPasses(ctx context.Context) error {
	if out, err := s.runTests(ctx); err != nil {
		return fmt.Errorf("the tests of %s fail without a mutation: %w\n%s", s.name, err, out)
	}
	return nil
}

// try runs the tests with a mutant in place of its file.
func (s subject) try(ctx context.Context, m mutant) (outcome, error) {
	dir, err := os.MkdirTemp("", "steward-mutant-")
	if err != nil {
		return invalid, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	source, err := os.ReadFile(m.file)
	if err != nil {
		return invalid, err
	}
	changed, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {m.file: changed}})
	err = errors.Join(err, os.WriteFile(changed, m.apply(source), 0o600),
		os.WriteFile(overlay, replace, 0o600))
	if err != nil {
		return invalid, err
	}
	out, err := s.runTests(ctx, "-overlay", overlay)
	switch {
	case ctx.Err() != nil:
		return invalid, context.Cause(ctx)
	case err == nil:
		return survived, nil
	case strings.Contains(out, "[build failed]"), strings.Contains(out, "[setup failed]"):
		return invalid, nil
	case strings.Contains(out, "signal: killed"):
		return hung, nil
	case strings.Contains(out, "\nFAIL\t"):
		return killed, nil
	}
	return invalid, fmt.Errorf("test %s: %w\n%s", m, err, out)
}
