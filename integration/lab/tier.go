package lab

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Soaking reports whether `make soak` runs the test.
func Soaking() bool { return os.Getenv("STEWARD_SOAK") != "" }

// Thorough reports whether `make test-system` or `make soak` runs the test. A test function that calls it
// runs in a tier without root, and again in `make test-system` with its further cases.
func Thorough() bool { return os.Getenv("STEWARD_SYSTEM") != "" || Soaking() }

// System leaves a test or subtest to `make test-system`, because it needs a prepared host or much time. The
// test function itself must call it: that is how integration/suite finds the test.
func System(t T) {
	t.Helper()
	if !Thorough() {
		skip(t, fmt.Sprintf("run by `sudo make test-system PKG=./%s RUN=%s`", packageDir(), functionOf(t)))
	}
	SkipShort(t)
}

// Versions returns the tier's share of the supported etcd versions: 3.6 without root, the others for
// `make test-system`, and all for the soak. Like System, it belongs in the test function itself.
func Versions() []string {
	if Thorough() && !Soaking() {
		return []string{"3.5", "3.7"}
	}
	return SoakVersions()
}

// Early is an etcd 3.5 without the later fixes. Only tests that call System have it.
const Early = "3.5.7"

// SoakVersions returns etcd 3.6, and in the soak all supported versions.
func SoakVersions() []string {
	if Soaking() {
		return []string{"3.5", "3.6", "3.7"}
	}
	return []string{"3.6"}
}

// Rounds returns how many of a property's n random cases to draw. The race detector needs only a few to see
// each goroutine at work, and another tier draws them all.
func Rounds(n uint64) uint64 {
	if Racing {
		return max(2, n/10)
	}
	return n
}

// Soak leaves a test or subtest to `make soak`.
func Soak(t T) {
	t.Helper()
	if !Soaking() {
		tree, _, _ := strings.Cut(packageDir(), "/")
		skip(t, fmt.Sprintf("run by `sudo make soak-%s RUN=%s`", tree, functionOf(t)))
	}
}

// startDir is the directory of the package under test, which a test may leave later.
var startDir, _ = os.Getwd()

func packageDir() string { return strings.TrimPrefix(startDir, root+"/") }

// functionOf returns the name of the test function, also for a subtest.
func functionOf(t T) string {
	test, ok := t.(testing.TB)
	if !ok {
		return ""
	}
	name, _, _ := strings.Cut(test.Name(), "/")
	return name
}

// RequireSystem guards the parts of the lab that only `make test-system` provides. It fails a test that has
// not called System. A skip would hide that no tier runs the test.
func RequireSystem(t T) {
	t.Helper()
	SkipShort(t)
	if testing.Testing() && !Thorough() {
		t.Fatalf("this test needs a prepared host: call lab.System(t) in its test function")
	}
}

// SkipShort skips the test under `go test -short`, which starts no server and no machine.
func SkipShort(t T) {
	t.Helper()
	if testing.Testing() && testing.Short() {
		skip(t, "starts servers: run by `make test test-extended`")
	}
}

// Unavailable ends a test that lacks something which command provides. It skips the test, except where
// everything was installed before: in the later tiers, and in .ci/run, which sets STEWARD_PREPARED.
func Unavailable(t T, reason, command string) {
	t.Helper()
	reason = fmt.Sprintf("%s: run `%s`", reason, command)
	if Thorough() || os.Getenv("STEWARD_PREPARED") != "" {
		t.Fatalf("%s", reason)
	}
	skip(t, reason)
}

// NeedRoot skips the test for other users.
func NeedRoot(t T) {
	t.Helper()
	if os.Geteuid() != 0 {
		Unavailable(t, "needs root", "sudo make test test-extended")
	}
}

// NeedPrograms skips the test unless the programs are in PATH.
func NeedPrograms(t T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Unavailable(t, name+" is not installed", "sudo make setup test test-extended")
		}
	}
}

// skip skips a test. The demo and the benchmarks cannot be skipped, and fail.
func skip(t T, reason string) {
	t.Helper()
	if test, ok := t.(testing.TB); ok {
		test.Skip(reason)
	}
	t.Fatalf("%s", reason)
}
