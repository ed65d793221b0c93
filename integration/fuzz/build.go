package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// guiding are the prefixes of the packages whose coverage guides the fuzzer: ours, and some large parsers
// that they use. After each execution Go reads every counter of the binary twice, and `go test -fuzz` has
// counters in all that a test links. That takes many times as long as most targets.
var guiding = []string{
	"etcd-steward/", "github.com/klauspost/compress/", "github.com/prometheus/common/expfmt",
	"go.yaml.in/yaml/v3", "mvdan.cc/sh/", "sigs.k8s.io/cli-utils/",
}

// guidingPackages returns the target's package and its guiding dependencies, without those of its tests.
func (t target) guidingPackages(ctx context.Context) ([]string, error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-deps")
	cmd.Dir, cmd.Stderr = t.dir, os.Stderr
	out, err := cmd.Output()
	return slices.DeleteFunc(strings.Fields(string(out)), func(pkg string) bool {
		return !slices.ContainsFunc(guiding, func(p string) bool { return strings.HasPrefix(pkg, p) })
	}), err
}

// build compiles the tests of the target's package with coverage counters, and returns the binary's path.
func (t target) build(ctx context.Context, dir string) (string, error) {
	packages, err := t.guidingPackages(ctx)
	if err != nil {
		return "", fmt.Errorf("list the dependencies: %w", err)
	}
	binary := filepath.Join(dir, "fuzz.test")
	args := []string{"test", "-c", "-o", binary, "-trimpath", "-vet=off", "-ldflags=-s -w"}
	for _, pkg := range packages {
		args = append(args, "-gcflags="+pkg+"=-d=libfuzzer")
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = t.dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build: %w\n%s", err, out)
	}
	return binary, nil
}

// cacheDir returns the directory in which `go test -fuzz` keeps the corpora of the target's package.
func (t target) cacheDir(ctx context.Context) (string, error) {
	cache, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	return filepath.Join(strings.TrimSpace(string(cache)), "fuzz", "etcd-steward", t.dir), err
}
