package machines

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"etcd-steward/integration/lab"
)

// programs are those that Program has built for this test process. They stay open, since the tests of
// another checkout may replace the files.
var programs = struct {
	sync.Mutex
	files map[string]*os.File
}{files: map[string]*os.File{}}

// Program builds a program of this module (its directory: "cmd/steward") as the machines need it, which
// have no C library of the host's, once per test process. The path that it returns is good for Install, and
// for running it, as long as this process lives.
func Program(t lab.T, dir string) string {
	t.Helper()
	return build(t, dir, filepath.Base(dir), "build", "-buildvcs=false")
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
	return build(t, dir, filepath.Base(dir)+".test", "test", "-c", "-vet=off")
}

// prebuilt returns the path of a file that the Makefile has made for this run, or "". Asking Go whether a
// program is up to date would cost each test process seconds.
func prebuilt(name string) string {
	if os.Getenv("STEWARD_PROGRAMS") == "" {
		return ""
	}
	path := lab.Built(name)
	_, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return path
}

func build(t lab.T, dir, name string, how ...string) string {
	t.Helper()
	lab.SkipShort(t)
	path := prebuilt(name)
	if path != "" {
		return path
	}
	programs.Lock()
	defer programs.Unlock()
	key := how[0] + " " + dir
	if programs.files[key] == nil {
		f, err := compile(dir, how)
		if err != nil {
			t.Fatalf("build %s: %v", dir, err)
		}
		programs.files[key] = f
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), programs.files[key].Fd())
}

// compile builds a program in the user's cache directory, where Go links it again only after a change.
func compile(dir string, how []string) (*os.File, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	path := filepath.Join(cache, "etcd-steward", "programs", dir+"."+how[0])
	unlock, err := lab.LockFile(path + ".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	cmd := exec.Command("go", append(how, "-ldflags=-s -w", "-o", path, "./"+dir)...)
	cmd.Dir = lab.Root()
	if lab.Thorough() || lab.Racing { // otherwise, the packages that `go test` has just compiled will do
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, out)
	}
	return os.Open(path)
}
