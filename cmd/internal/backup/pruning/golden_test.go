package pruning

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestGoldenKeepNotes: the notes of 0.6.0 say that its prune and its daemon honour keeps.
func TestGoldenKeepNotes(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	archive := lab.Path("integration/release/testdata/golden/e2003568.tar.gz")
	if out, err := exec.CommandContext(ctx, "tar", "-C", dir, "-xzf", archive).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r := forge.Must(repo.Open(ctx, forge.Must(store.Open(ctx, store.Config{URL: dir + "/store"})), "main"))
	recorded := forge.Must(os.Stat(dir + "/version")).ModTime().Add(time.Minute)
	if err := CheckKeeps(ctx, r, recorded); err != nil {
		t.Error(err)
	}
	for _, key := range []string{keepsKey, daemonKey("m1")} {
		if at, err := readNote(ctx, r, key, recorded); err != nil || at.IsZero() {
			t.Errorf("%s has the time %v: %v", key, at, err)
		}
	}
}
