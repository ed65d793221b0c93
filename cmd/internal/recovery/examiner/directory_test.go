package examiner

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor"
)

const checkerWord = "check-database"

func TestMain(m *testing.M) {
	if len(os.Args) != 3 || os.Args[1] != checkerWord {
		os.Exit(m.Run())
	}
	err := survivor.CheckDatabase(context.Background(), os.Args[2], os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// A harm changes a copy of a data directory.
type harm func(dir string) error

func overwrite(pattern string, at int64, length int) harm {
	return func(dir string) error {
		found := forge.Must(filepath.Glob(filepath.Join(dir, pattern)))
		f := forge.Must(os.OpenFile(found[0], os.O_WRONLY, 0))
		forge.Must(f.WriteAt([]byte(strings.Repeat("junk", length/4)), at))
		return f.Close()
	}
}

func remove(name string) harm {
	return func(dir string) error { return os.RemoveAll(filepath.Join(dir, name)) }
}

// loop makes a file unreadable, also for root.
func loop(name string) harm {
	return func(dir string) error {
		path := filepath.Join(dir, name)
		forge.Must(0, os.RemoveAll(path))
		return os.Symlink(path, path)
	}
}

// stoppedMember returns the directory of a cluster of one that has had some writes.
func stoppedMember(t *testing.T, writes int) string {
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	cli := c.Client(t)
	for i := range writes {
		forge.Must(cli.Put(t.Context(), fmt.Sprint("/key/", i), strings.Repeat("v", 3000)))
	}
	c.Stop(0)
	return c.DataDir(0)
}

// checks returns the request of a pod, and those of a master with each failure of the thorough check.
func checks(t *testing.T, dir string) map[string]Request {
	checker := survivor.Checker{os.Args[0], checkerWord}
	unusable := filepath.Join(os.DevNull, "state")
	killed := survivor.Checker{"sh", "-c", "kill -9 $$"}
	return map[string]Request{
		"in a pod":               {Dir: dir},
		"on a master":            {Dir: dir, Thorough: &Thorough{Scratch: t.TempDir(), Checker: checker}},
		"no state directory":     {Dir: dir, Thorough: &Thorough{Scratch: unusable, Checker: checker}},
		"the checker is killed":  {Dir: dir, Thorough: &Thorough{Scratch: t.TempDir(), Checker: killed}},
		"the checker is missing": {Dir: dir, Thorough: &Thorough{Scratch: t.TempDir(), Checker: []string{unusable}}},
	}
}

// TestOneVerdict: each kind of damage has the same verdict in a pod and on a master, whatever fails in the
// master's check.
func TestOneVerdict(t *testing.T) {
	t.Parallel()
	used, young, unused := stoppedMember(t, 60), stoppedMember(t, 1), stoppedMember(t, 0)
	const db, wal = "member/snap/db", "member/wal"
	firstSector := overwrite(wal+"/*.wal", 0, 512)
	for _, c := range []struct {
		name, from string
		harms      []harm
		want       probe.DataState
	}{
		{"unharmed", used, nil, probe.DataSound},
		{"unharmed, without a key", unused, nil, probe.DataSound},
		{"pages", used, []harm{overwrite(db, 64<<10, 64<<10)}, probe.DataDamaged},
		{"header", used, []harm{overwrite(db, 0, 8<<10)}, probe.DataDamaged},
		{"log", used, []harm{overwrite(wal+"/*.wal", 16<<10, 512)}, probe.DataDamaged},
		{"no database", used, []harm{remove(db)}, probe.DataDamaged},
		{"no log", used, []harm{remove(wal)}, probe.DataDamaged},
		{"no database, and the log's first sector", used, []harm{remove(db), firstSector}, probe.DataDamaged},
		{"no database, and one write in the log", young, []harm{remove(db)}, probe.DataDamaged},
		{"no log, and one write in the database", young, []harm{remove(wal)}, probe.DataDamaged},
		{"no database, and no write", unused, []harm{remove(db)}, probe.DataEmpty},
		{"no log, and no write", unused, []harm{remove(wal)}, probe.DataEmpty},
		{"wiped", used, []harm{remove("member")}, probe.DataEmpty},
		{"the database cannot be opened", used, []harm{loop(db)}, probe.DataNotChecked},
		{"the log cannot be opened", used, []harm{loop(wal)}, probe.DataNotChecked},
		{"nothing can be opened", used, []harm{loop("member")}, probe.DataNotChecked},
	} {
		dir := copyOf(t, c.from)
		for _, h := range c.harms {
			forge.Must(0, h(dir))
		}
		for how, q := range checks(t, dir) {
			got := Directory(t.Context(), q)
			hasReason := (got.Damage != "") == (c.want == probe.DataDamaged) &&
				(got.Unchecked != "" || c.want != probe.DataNotChecked)
			if got.State != c.want || !hasReason {
				t.Errorf("%s, %s: got %+v, want %s", c.name, how, got.Disk, c.want)
			}
		}
		forge.Must(0, os.RemoveAll(dir))
	}
}

// copyOf leaves out the zeros that etcd allocates for its log.
func copyOf(t *testing.T, from string) string {
	dir := t.TempDir()
	for _, file := range forge.Must(filepath.Glob(from + "/member/*/*")) {
		if filepath.Ext(file) == ".wal" {
			forge.Must(0, os.Truncate(file, 1<<20))
		}
		if filepath.Ext(file) == ".tmp" {
			forge.Must(0, os.Remove(file))
		}
	}
	forge.Must(0, os.CopyFS(dir, os.DirFS(from)))
	return dir
}

func TestInUse(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	for how, q := range checks(t, c.DataDir(0)) {
		got := Directory(t.Context(), q)
		if got.State != probe.DataInUse {
			t.Errorf("%s: got %+v", how, got.Disk)
		}
	}
}

// TestWrongValue: only the thorough check finds it, and a salvage that fails afterwards does not hide it.
func TestWrongValue(t *testing.T) {
	dir := copyOf(t, stoppedMember(t, 60))
	db := string(forge.Must(os.ReadFile(datadir.DBPath(dir))))
	forge.Must(0, os.WriteFile(datadir.DBPath(dir), []byte(strings.ReplaceAll(db, "vvvv", "vvvw")), 0o600))
	all := checks(t, dir)
	t.Setenv("TMPDIR", filepath.Join(os.DevNull, "tmp"))
	for how, want := range map[string]probe.DataState{
		"in a pod": probe.DataSound, "on a master": probe.DataDamaged, "no state directory": probe.DataDamaged,
	} {
		got := Directory(t.Context(), all[how])
		if got.State != want {
			t.Errorf("%s: got %+v, want %s", how, got.Disk, want)
		}
	}
}
