package synthetic

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestGenerate has steward verify, search and restore a small repository, and etcd serve the result.
func TestGenerate(t *testing.T) {
	lab.SkipShort(t)
	t.Setenv("STEWARD_REPOSITORIES", t.TempDir())
	ctx, dir := t.Context(), t.TempDir()
	o := Options{
		Nodes: 2, History: 20 * time.Minute, SnapshotAge: 12 * time.Minute, SnapshotEvery: 5 * time.Minute,
		Seed: lab.Seed(t),
	}
	r := forge.Must(Cached(ctx, o))
	if diff := cmp.Diff(r, forge.Must(Cached(ctx, o))); diff != "" {
		t.Errorf("the cached repository differs:\n%s", diff)
	}
	if len(r.Snapshots) != 3 || r.Log.Segments != 120 || r.Needed.Segments != 72 {
		t.Errorf("%d snapshots, the log has %+v, and %+v are needed", len(r.Snapshots), r.Log, r.Needed)
	}
	want := forge.Must(ReadContent(ctx, r.Database()))
	o.End = r.End
	again := forge.Must(Generate(ctx, t.TempDir(), o))
	if !cmp.Equal(want, forge.Must(ReadContent(ctx, again.Database()))) {
		t.Error("the same seed gave other content")
	}

	s, steward := r.Serve(t, 0), lab.Built("steward")
	run := func(cmd *exec.Cmd, want string) {
		t.Helper()
		out, err := cmd.CombinedOutput()
		if t.Logf("%v\n%s", cmd, out); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%v, want %q", err, want)
		}
	}
	run(s.Command(steward, dir, "backup", "verify"), "")
	run(s.Command(steward, dir, "kube", "history", "--deleted"), "shop")
	restore, db := s.Restore(steward, dir)
	run(restore, "")
	got := forge.Must(ReadContent(ctx, db))
	if diff := cmp.Diff(want, got); diff != "" || len(want.Leases) == 0 || int64(len(want.Keys)) != r.Keys {
		t.Errorf("%d keys and %d leases were restored as:\n%s", len(want.Keys), len(want.Leases), diff)
	}
	forge.Must(lab.StartEtcdOn(t, "3.6", filepath.Join(dir, "data")).Client(t).Put(ctx, "a", "b"))
}
