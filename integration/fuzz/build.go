package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// unguided are the packages whose coverage does not guide the fuzzer. They still run. After each execution
// Go reads every counter of the binary twice, and `go test -fuzz` has counters in all that a test links.
var unguided = []string{
	// Go omits these too: the fuzzer itself uses them.
	"context", "internal/fuzz", "internal/godebug", "internal/runtime/...", "internal/sync", "reflect",
	"runtime", "sync/...", "syscall", "testing", "time",
	// The fuzzer sends all counters to its workers as JSON. With counters of their own, these two took most
	// of the time.
	"encoding/base64", "encoding/json",
	// No target makes a connection.
	"github.com/aws/...", "github.com/godbus/...", "github.com/grpc-ecosystem/...", "go.uber.org/...",
	"go.etcd.io/etcd/client/v3/...", "golang.org/x/net/...", "google.golang.org/grpc/...",
	"k8s.io/client-go/...", "net/http/...",
	// The generated code of Kubernetes has so many counters that FuzzObject was too slow.
	"k8s.io/api/...", "k8s.io/apiextensions-apiserver/...",
	// The branches of ciphers and signatures depend on random keys.
	"crypto/internal/...",
}

// build compiles the tests of the target's package with coverage counters, and returns the binary's path.
func (t target) build(ctx context.Context, dir string) (string, error) {
	binary := filepath.Join(dir, "fuzz.test")
	args := []string{"test", "-c", "-o", binary, "-trimpath", "-vet=off", "-gcflags=all=-d=libfuzzer"}
	for _, pattern := range unguided {
		args = append(args, "-gcflags="+pattern+"=")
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
