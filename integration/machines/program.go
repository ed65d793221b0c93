package machines

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"etcd-steward/integration/lab"
)

// programs are those that Program has built for this test process: open files whose names are gone, so that
// nothing is left behind.
var programs = struct {
	sync.Mutex
	files map[string]*os.File
}{files: map[string]*os.File{}}

// Program builds a program of this module (its directory: "cmd/steward") as the machines need it, which
// have no C library of the host's, once per test process. The path that it returns is good for Install, and
// for running it, as long as this process lives.
func Program(t lab.T, dir string) string {
	t.Helper()
	return build(t, dir, "build", "-buildvcs=false")
}

// Tests returns the program of the calling package's own tests (its directory: "membership") for tests that
// start it hundreds of times to kill it: without the race detector, which would take most of their time.
func Tests(t lab.T, dir string) string {
	t.Helper()
	if !lab.Racing {
		return os.Args[0]
	}
	return TestsOf(t, dir)
}

// TestsOf is Program for the tests of any package.
func TestsOf(t lab.T, dir string) string {
	t.Helper()
	return build(t, dir, "test", "-c", "-vet=off")
}

func build(t lab.T, dir string, how ...string) string {
	t.Helper()
	lab.SkipShort(t)
	programs.Lock()
	defer programs.Unlock()
	key := how[0] + " " + dir
	f := programs.files[key]
	if f == nil {
		path := filepath.Join(t.TempDir(), "program")
		cmd := exec.Command("go", append(how, "-trimpath", "-ldflags=-s -w", "-o", path, "./"+dir)...)
		cmd.Dir, cmd.Env = lab.Root(), append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("build %s: %v\n%s", dir, err, out)
		}
		var err error
		if f, err = os.Open(path); err == nil {
			err = os.Remove(path)
		}
		if err != nil {
			t.Fatalf("build %s: %v", dir, err)
		}
		programs.files[key] = f
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd())
}
