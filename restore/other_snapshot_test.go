package restore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
)

// TestDamagedNewest: if the newest snapshot is damaged, the hint names an older one with the revision, and
// nothing is lost. The hint once lacked the revision, which lost everything that only the change log had.
func TestDamagedNewest(t *testing.T) {
	_, dir := folderRepo(t)
	w := newRecorded(t, "3.6", store.Config{URL: "file://" + dir})
	oldest := w.snapshot(t)
	var rev int64
	step := func() {
		for range 5 {
			rev = w.putKey(t, "key")
		}
		w.through(t, rev)
	}
	step()
	older := w.snapshot(t)
	step()
	newest := w.snapshot(t)
	step()
	want := w.noteState(t, rev)
	if err := w.rec.Stop(); err != nil {
		t.Fatal(err)
	}
	path := func(m *object.Manifest) string { return filepath.Join(dir, "main", m.Object.Key) }
	for what, c := range map[string]func(b []byte) []byte{
		"its header":  func(b []byte) []byte { b[40] ^= 1; return b },
		"its content": func(b []byte) []byte { b[len(b)-200] ^= 1; return b },
		"its end":     func(b []byte) []byte { b[len(b)-1] ^= 1; return b },
	} {
		whole, err := os.ReadFile(path(newest))
		if err != nil {
			t.Fatal(err)
		}
		write := func(b []byte) {
			t.Helper()
			if err := errors.Join(os.Chmod(path(newest), 0o600),
				os.WriteFile(path(newest), b, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		write(c(append([]byte{}, whole...)))
		for _, p := range []point.Point{{}, {ID: newest.ID}} {
			to := object.Revision(rev)
			if p.ID != "" {
				to = newest.Database.Revision
			}
			_, err := DataDir(t.Context(), w.options(t, p))
			flags := fmt.Sprintf("--id %s --to-revision %d", older.ID, to)
			if fail.ExitCode(err) != fail.Wanting || !strings.Contains(fail.AdviceOf(err).String(), flags) {
				t.Errorf("%s, %+v: %v\nhint: %s\nwant %s", what, p, err, fail.AdviceOf(err).String(), flags)
			}
		}
		res, err := DataDir(t.Context(),
			w.options(t, point.Point{ID: older.ID, Revision: object.Revision(rev)}))
		if err != nil || res.HashKV != want.hash {
			t.Errorf("%s: following the hint: %+v, %v", what, res, err)
		}
		write(whole)
	}
	// One that is known to be bad is not named, and where there is none, that is said.
	flip := func(m *object.Manifest) {
		t.Helper()
		b, err := os.ReadFile(path(m))
		if err != nil {
			t.Fatal(err)
		}
		b[40] ^= 1
		if err := errors.Join(os.Chmod(path(m), 0o600), os.WriteFile(path(m), b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	flip(newest)
	flip(older)
	if _, err := verify.Run(t.Context(), verify.Options{
		Repo: w.repo, IDs: []object.SnapshotID{older.ID},
		Scratch: t.TempDir(),
	}); err != nil {
		t.Fatal(err)
	}
	_, err := DataDir(t.Context(), w.options(t, point.Point{}))
	if !strings.Contains(fail.AdviceOf(err).String(),
		string(oldest.ID)) {
		t.Errorf("two are damaged: %v\nhint: %s", err, fail.AdviceOf(err).String())
	}
	flip(oldest)
	if _, err := verify.Run(t.Context(), verify.Options{
		Repo: w.repo, IDs: []object.SnapshotID{oldest.ID},
		Scratch: t.TempDir(),
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := DataDir(t.Context(),
		w.options(t, point.Point{})); fail.AdviceOf(err).String() != damagedHint.String() {
		t.Errorf("all are damaged: %v\nhint: %s", err, fail.AdviceOf(err).String())
	}
}
