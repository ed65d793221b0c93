package local

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
)

// TestMarkOfPlan: a file that has been replaced is another restore point, and a mark of 0.6.0 still counts.
func TestMarkOfPlan(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, file := marks{filepath.Join(dir, "recover")}, filepath.Join(dir, "snapshot.db")
	want := func(typed string, errs ...error) {
		t.Helper()
		if id, r := m.plan(); id != "P" || r.Typed != typed || (len(errs) > 0 && errs[0] != nil) {
			t.Errorf("got %s, %+v, %v; want %q", id, r, errs, typed)
		}
	}
	fixture.Put(t, dir, "snapshot.db", "monday")
	want("--from-file F", m.notePlan("P", request{Typed: "--from-file F", File: file}))
	want("--from-file F", m.forget())
	fixture.Put(t, dir, "snapshot.db", "tuesday")
	want("")
	want("--from-file F", os.Remove(file))
	want("--id X", m.write(planMark, "P\n--id X"))
}

// TestReadFormer: only a missing file says that no voter is expected back.
func TestReadFormer(t *testing.T) {
	voters := []recovery.Member{{Name: "m3"}}
	for name, harm := range map[string]func(file string) error{
		"cut off":     func(file string) error { return os.Truncate(file, 5) },
		"empty":       func(file string) error { return os.Truncate(file, 0) },
		"a directory": func(file string) error { forge.Must(0, os.Remove(file)); return os.Mkdir(file, 0o700) },
		"untrusted":   func(file string) error { return os.Chmod(filepath.Dir(file), 0o777) }, //nolint:gosec // the harm
	} {
		c := &session.Session{Flags: &session.Flags{StateDir: filepath.Join(t.TempDir(), "state")}}
		got, err := readFormer(c)
		if got != nil || err != nil {
			t.Errorf("without the file: got %v, %v", got, err)
		}
		forge.Must(0, noteFormer(c, voters))
		lastYear := time.Now().AddDate(-1, 0, 0)
		forge.Must(0, os.Chtimes(filepath.Join(marksOf(c).dir, formerMark(c)), lastYear, lastYear))
		got, err = readFormer(c)
		if !slices.Equal(got, voters) || err != nil {
			t.Errorf("got %v, %v, want %v", got, err, voters)
		}
		file := filepath.Join(marksOf(c).dir, formerMark(c))
		forge.Must(0, harm(file))
		got, err = readFormer(c)
		if err == nil || !strings.Contains(session.AdviceFor(err).String(), "mv "+file) {
			t.Errorf("%s: got %v, %v, want an error with a way on", name, got, err)
		}
	}
}
