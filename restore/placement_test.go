package restore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oklog/ulid/v2"

	"etcd-steward/internal/fail"
)

// TestSyncFails: the disk does not confirm a rename. The log's is reverted; the data directory's is not, and
// never the log of a placed data directory.
func TestSyncFails(t *testing.T) {
	for _, wal := range []bool{false, true} {
		for _, step := range []string{"log renamed", "data directory renamed"} {
			if !wal && step == "log renamed" {
				continue
			}
			dir := t.TempDir()
			dataDir, walDir := filepath.Join(dir, "data"), ""
			if wal {
				walDir = filepath.Join(dir, "wal")
			}
			pl, err := newPlacement(ulid.Make().String(), dataDir, walDir)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(pl.open(), pl.makeWorkDirs()); err != nil {
				t.Fatal(err)
			}
			if wal {
				if err := os.Mkdir(pl.walBuilt(), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			at := ""
			pl.step = func(name string) { at = name }
			pl.sync = func(p *place) error {
				if at == step {
					return os.ErrNotExist
				}
				return p.syncMove()
			}
			err = pl.finishMoves()
			if !errors.Is(err, os.ErrNotExist) {
				t.Errorf("wal %v, %s: %v", wal, step, err)
			}
			if err := pl.removeWorkDirs(); err != nil {
				t.Error(err)
			}
			placed := step == "data directory renamed"
			if placed && (!strings.Contains(err.Error(), "complete and in place") || fail.AdviceOf(err).IsZero()) {
				t.Errorf("wal %v, %s: %v does not name the directory that was placed", wal, step, err)
			}
			want := []string{""}
			if placed {
				want = append(want, "/data")
			}
			if placed && wal {
				want = append(want, "/wal")
			}
			if got := tree(t, dir); strings.Join(got, " ") != strings.Join(want, " ") {
				t.Errorf("wal %v, %s: found %q, want %q", wal, step, got, want)
			}
		}
	}
}
