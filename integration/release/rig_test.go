// Package release tests what is shipped: the packages of systemd/package, the pods of systemd/container, the
// completion scripts, and the repositories that earlier versions wrote. It has tests only. They run the
// programs that `make build` built.
package release

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// epoch is the time of all files in the packages.
const epoch = "1700000000"

// needPrograms requires steward and stewardd, and further programs in PATH.
func needPrograms(t *testing.T, further ...string) {
	t.Helper()
	lab.SkipShort(t)
	if _, err := os.Stat(lab.Built("stewardd")); err != nil {
		lab.Unavailable(t, "the programs are not built", "make build")
	}
	lab.NeedPrograms(t, further...)
}

// A shell runs bash scripts in a directory, with the built programs first in PATH.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

// newShell returns a shell in an empty directory, which also has all state of steward.
func newShell(t *testing.T, env ...string) *shell {
	dir := t.TempDir()
	return &shell{t, dir, append([]string{
		"PATH=" + lab.BuiltDir() + ":" + os.Getenv("PATH"), "STEWARD_CONFIG=" + withoutDaemon(t),
		"STATE_DIRECTORY=" + dir + "/state", "CACHE_DIRECTORY=" + dir + "/cache",
		// A restore asks the running cluster about its leases.
		"STEWARD_STATE=" + dir + "/plans", "ETCDCTL_ENDPOINTS=http://" + lab.NoListener,
	}, env...)}
}

// try runs a script up to its first failure. In the script, $TOP is the repository.
func (s *shell) try(script string, args ...string) (stdout, stderr string, err error) {
	cmd := exec.CommandContext(s.t.Context(), "bash",
		append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	var out, problems bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.dir, append(os.Environ(), s.env...), &out, &problems
	if strings.Contains(script, "$TOP") { // other scripts need not run again after every change
		cmd.Env = append(cmd.Env, "TOP="+lab.Root())
	}
	err = cmd.Run()
	return out.String(), problems.String(), err
}

// run runs a script that must succeed, and returns its standard output.
func (s *shell) run(script string, args ...string) string {
	s.t.Helper()
	stdout, stderr, err := s.try(script, args...)
	if err != nil {
		s.t.Fatalf("%s %q: %v\n%s%s", script, args, err, stdout, stderr)
	}
	return stdout
}

// pack packs the built programs with cheap compression, and returns the directory with the results.
func pack(t *testing.T, version string, formats ...string) string {
	t.Helper()
	lab.RequireSystem(t)
	needPrograms(t, "jq")
	lab.Tool(t, "nfpm")
	s := newShell(t, "VERSION="+version, "SOURCE_DATE_EPOCH="+epoch, "LEVEL=1")
	s.run(`"$TOP/systemd/package/pack" "$(go env GOARCH)" "$TOP/bin" . "$@"`, formats...)
	return s.dir
}

// only returns the one file in dir that matches a pattern.
func only(t *testing.T, dir, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(files) != 1 {
		t.Fatalf("%s in %s: %v, %v", pattern, dir, files, err)
	}
	return files[0]
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func contains(t *testing.T, what, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("%s lacks %q:\n%s", what, w, text)
		}
	}
}

// block returns the block of a page that has this tag.
func block(t *testing.T, page, tag string) string {
	t.Helper()
	_, text, found := strings.Cut(read(t, lab.Path(page)), "```"+tag+"\n")
	if !found {
		t.Fatalf("%s has no block %q", page, tag)
	}
	text, _, _ = strings.Cut(text, "```")
	return text
}

// withoutDaemon returns a configuration file that keeps commands from asking this host's stewardd.
func withoutDaemon(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "steward.yaml")
	if err := os.WriteFile(path, []byte("listen: "+lab.NoListener+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
