package meter

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/repotest"
	"etcd-steward/backup/trust/keyfile"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/backup/summary"
)

// TestSummaryBesidePrevious: the previous release records, verifies and prunes while this version keeps a
// summary, and both show the same.
func TestSummaryBesidePrevious(t *testing.T) {
	lab.Soak(t)
	ctx, m, dir := t.Context(), new(Meter), t.TempDir()
	etcd, server := lab.StartEtcd(t, lab.EtcdOptions{Version: "3.6", UnsafeNoFsync: true}), httptest.NewServer(m)
	t.Cleanup(server.Close)
	previous, current := filepath.Dir(lab.Tool(t, "previous/steward")), lab.BuiltDir()
	os.WriteFile(dir+"/config.yaml", fmt.Appendf(nil, `store: %s
s3: {endpoint: %q}
encryption: {none: true}
listen: 127.0.0.1:0
clusters:
  - {name: main, endpoints: [%q], changes: {flush: 1s}, verify: {schedule: never}, prune: {schedule: never}}
`, URL, server.URL, etcd.Endpoint(0)), 0o600)
	policy := repotest.Host{Signer: forge.Must(keyfile.LoadOrCreate(dir + "/signing-key"))}.Policy()
	command := func(program, args string) *exec.Cmd {
		state := t.TempDir()
		os.WriteFile(state+"/signing-key", forge.Must(os.ReadFile(dir+"/signing-key")), 0o600)
		cmd := exec.Command(program, strings.Fields(args+" --config "+dir+"/config.yaml")...)
		cmd.Env = append(os.Environ(), "STATE_DIRECTORY="+state, "CACHE_DIRECTORY="+state,
			"AWS_ACCESS_KEY_ID=meter", "AWS_SECRET_ACCESS_KEY=meter")
		return cmd
	}
	run := func(version, args string) string {
		out, err := command(version+"/steward", args).CombinedOutput()
		if err != nil || strings.Contains(string(out), summary.Key) {
			t.Fatalf("%s/steward %s: %v\n%s", version, args, err, out)
		}
		return string(out)
	}
	cli := etcd.Client(t)
	for range 600 {
		forge.Must(cli.Put(ctx, "/counter", "")) // as in History.Segments
	}
	forge.Must(cli.Compact(ctx, 600))
	run(previous, "backup create")
	r := forge.Must(repo.Open(ctx, m.Open(t), "main"))
	snapshot, _ := forge.Must(r.Catalog(ctx)).Newest()
	h := m.NewHistory(t, policy, snapshot.Timeline, snapshot.Revision)
	h.Began = h.Began.AddDate(0, 0, -5) // expired
	h.Segments(2, snapshot.Revision)

	agree := func(value string) string {
		forge.Must(cli.Put(ctx, "/counter", value))
		var counts []string
		for _, version := range []string{previous, current} {
			lab.Eventually(t, 2*time.Minute, "the write is restorable", func() error {
				if out := run(version, "keys get /counter"); !strings.Contains(out, value) {
					return errors.New(out)
				}
				return nil
			})
			list := run(version, "backup list -o json")
			counts = append(counts, fmt.Sprint(regexp.MustCompile(`segments": ?\d+`).FindAllString(list, -1)))
		}
		if t.Log(counts); counts[0] != counts[1] {
			t.Errorf("%s: the versions list %v", value, counts)
		}
		return counts[0]
	}
	old := lab.Start(t, "previous", command(previous+"/stewardd", ""))
	agree("alone")
	lab.Start(t, "current", command(current+"/stewardd", ""))
	lab.Eventually(t, time.Minute, "the summary is stored", func() error {
		_, err := r.Store().Head(ctx, summary.Key)
		return err
	})
	if counts := agree("beside"); !strings.Contains(counts, "602") {
		t.Errorf("%s, want 602 segments", counts)
	}
	run(previous, "backup verify --all")
	run(previous, "backup prune --yes --allow-large")
	old.Stop()
	if counts := agree("handed over"); strings.Contains(counts, "603") {
		t.Errorf("nothing was pruned: %s", counts)
	}
}
