package restore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/oklog/ulid/v2"

	"etcd-steward/internal/fail"
)

// attacker is the user that owns the directory around the data directory, often etcd's.
const attacker = 4711

// attack runs a shell script as the attacker in a directory, with the names of root's directories in $victim
// and $precious.
func attack(t *testing.T, home, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-euc", script)
	cmd.Dir, cmd.Env = home, []string{"PATH=/usr/bin:/bin", "victim=" +
		filepath.Join(filepath.Dir(home), "victim"), "precious=" + filepath.Join(home, "precious")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: attacker, Gid: attacker}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the attack cannot be tried: %v\n%s%s", err, script, out)
	}
}

// battlefield is a directory that the attacker owns. Beside it and inside it are directories of root's, which
// look like those that a restore makes.
func battlefield(t *testing.T) (home string, unharmed func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	dir := t.TempDir()
	// the test's own directory, through which the attacker passes
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil {
		t.Fatal(err)
	}
	home = filepath.Join(dir, "etcd")
	if err := errors.Join(os.Mkdir(home, 0o755), os.Chown(home, attacker, attacker)); err != nil {
		t.Fatal(err)
	}
	for _, own := range []string{filepath.Join(dir, "victim"), filepath.Join(home, "precious")} {
		for _, name := range []string{"data/member/snap/db", "wal/0.wal", "file"} {
			path := filepath.Join(own, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700),
				os.WriteFile(path, []byte("root's "+name), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "victim", "empty"), 0o700); err != nil {
		t.Fatal(err)
	}
	before := owned(t, dir)
	return home, func() {
		t.Helper()
		if after := owned(t, dir); after != before {
			t.Errorf("root's files were changed:\n%s\nbefore:\n%s", after, before)
		}
	}
}

// owned describes root's own directories below dir, wherever they are now: modes, owners, content.
func owned(t *testing.T, dir string) string {
	t.Helper()
	var found []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "file" { // victim/file, precious/file
			found = append(found, filepath.Dir(path))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, own := range found {
		for _, name := range tree(t, own) {
			st, err := os.Lstat(own + name)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := os.ReadFile(own + name)
			fmt.Fprintf(&b, "%s %v %d %x\n", name, st.Mode(), st.Sys().(*syscall.Stat_t).Uid,
				sha256.Sum256(text))
		}
	}
	return b.String()
}

// TestForeignLeftovers: a directory that only has the name of an interrupted restore's is never removed. The
// hint's commands solve it.
func TestForeignLeftovers(t *testing.T) {
	s := snapshotOf(t, "3.6")
	r, _ := folderRepo(t)
	publish(t, r, s, nil, nil)
	name := "data.steward-" + ulid.Make().String() + ".partial"
	for what, script := range map[string]string{
		"a journal with paths": `mkdir -p NAME/wal; echo '{"wal":{"from":"'$PWD'/NAME/wal","to":"'$victim'"}}' > NAME/placing.json`,
		"root's own directory": `mv precious NAME`,
		"open to everybody":    `mkdir -m 777 NAME; touch NAME/x`,
	} {
		t.Run(what, func(t *testing.T) {
			home, unharmed := battlefield(t)
			attack(t, home, strings.ReplaceAll(script, "NAME", name))
			o := memberOptions(t, home, 1)[0]
			o.Repo, o.DataDir, o.WALDir = r, filepath.Join(home, "data"), filepath.Join(home, "log")
			_, err := DataDir(t.Context(), o)
			if fail.ExitCode(err) != fail.Unsafe ||
				!strings.Contains(err.Error(), filepath.Join(home, name)) {
				t.Fatalf("got %v", err)
			}
			unharmed()
			_, command, _ := strings.Cut(fail.AdviceOf(err).String(), "then rename it: ")
			if out, err := exec.Command("/bin/sh", "-c", command).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", command, err, out)
			}
			if _, err := DataDir(t.Context(), o); err != nil {
				t.Errorf("after the hint: %v", err)
			}
			unharmed()
		})
	}
}

// TestSwapsWhileRootWorks: if the parent's owner exchanges directories between two steps of a restore, root
// changes nothing elsewhere.
func TestSwapsWhileRootWorks(t *testing.T) {
	s := snapshotOf(t, "3.6")
	r, _ := folderRepo(t)
	publish(t, r, s, nil, nil)
	for what, script := range map[string]string{
		"the working directory for a link":            `for d in *.partial; do mv "$d" hidden-"$d"; ln -s "$victim" "$d"; done`,
		"the working directory for another of root's": `for d in data.*.partial; do mv "$d" hidden; mv precious "$d"; done`,
		"the data directory for a link":               `ln -s "$victim/empty" data`,
		"the data directory for a link to a full one": `ln -s "$victim" data`,
		"the log for a link":                          `ln -s "$victim/empty" log`,
		"the directory around both for a link":        `mv ../etcd/up ../etcd/gone; ln -s "$victim" up`,
	} {
		for _, step := range []string{"begin", "fetch", "sync", "place", "log placed"} {
			t.Run(what+" before "+step, func(t *testing.T) {
				home, unharmed := battlefield(t)
				o := memberOptions(t, home, 1)[0]
				o.Repo, o.DataDir, o.WALDir = r, filepath.Join(home, "data"), filepath.Join(home, "log")
				if strings.Contains(what, "around both") {
					attack(t, home, "mkdir up")
					o.DataDir, o.WALDir = filepath.Join(home, "up", "data"), filepath.Join(home, "up", "log")
				}
				o.step = func(name string) {
					if name == step {
						attack(t, home, "set +e\n"+script+"\ntrue")
					}
				}
				_, err := DataDir(t.Context(), o)
				t.Logf("restore: %v", err)
				if err != nil && strings.Contains(err.Error(), "/proc/self") {
					t.Errorf("it names an internal path")
				}
				unharmed()
			})
		}
	}
}
