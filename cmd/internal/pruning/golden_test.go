package pruning

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// openGolden returns the daemon's repository of a release, and a time just after its recording.
func openGolden(t *testing.T, release string) (*repo.Repo, time.Time) {
	ctx, dir := t.Context(), t.TempDir()
	archive := lab.Path("integration/release/testdata/golden/" + release + ".tar.gz")
	if out, err := exec.CommandContext(ctx, "tar", "-C", dir, "-xzf", archive).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r := forge.Must(repo.Open(ctx, forge.Must(store.Open(ctx, store.Config{URL: dir + "/store"})), "main"))
	pin := forge.Must(trust.ParsePin(strings.TrimSpace(string(forge.Must(os.ReadFile(dir + "/host"))))))
	policy := &trust.Policy{Ring: &trust.Ring{}}
	policy.Ring.Add(pin, trust.Host)
	return r.Trusting(policy), forge.Must(os.Stat(dir + "/version")).ModTime().Add(time.Minute)
}

// TestGoldenPolicy: the policy that the daemon of 0.7.0 has published counts, with that release's defaults.
func TestGoldenPolicy(t *testing.T) {
	r, recorded := openGolden(t, "6fd4f2e9")
	got := forge.Must(Policies(t.Context(), r, recorded))
	want := []string{"m1: last 4, hourly 24, daily 7, weekly 4, monthly 12, any moment of 3d (UTC)"}
	if !slices.Equal(got, want) {
		t.Errorf("the policies are %q, want %q", got, want)
	}
}
