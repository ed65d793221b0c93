package survivor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// apply puts each word as a key of its own revision. "-k" deletes k, and "compact" compacts.
func apply(t *testing.T, c *lab.Cluster, words string) {
	t.Helper()
	cli := c.Client(t)
	for word := range strings.FieldsSeq(words) {
		var err error
		switch {
		case word == "compact":
			_, err = cli.Compact(t.Context(), c.HashKV(t, 0, 0).Header.Revision,
				clientv3.WithCompactPhysical())
		case word[0] == '-':
			_, err = cli.Delete(t.Context(), word[1:])
		default: // a repeated request must not make another revision
			_, err = cli.Txn(t.Context()).If(clientv3.Compare(clientv3.Version(word), "=", 0)).
				Then(clientv3.OpPut(word, "v")).Commit()
		}
		must(t, err)
	}
}

// recordWords takes a backup, and records the changes that follow it.
func recordWords(t *testing.T, c *lab.Cluster, r *repo.Repo, to age.Recipient, words string) {
	t.Helper()
	o := backup.CreateOptions{
		Repo: r, Host: "test", Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: c.Endpoints()}},
	}
	o.Cluster.Timeout = time.Minute
	o.Spool.Dir, o.Spool.Recipients = t.TempDir(), []age.Recipient{to}
	_, err := backup.Create(t.Context(), o)
	must(t, err)
	rec, err := recorder.New(recorder.Options{
		Repo: r, Cluster: o.Cluster, Recipients: o.Spool.Recipients, Host: "test", ProofEvery: -1,
		SpoolDir: filepath.Join(t.TempDir(), "spool"), Flush: 100 * time.Millisecond,
		Progress: 200 * time.Millisecond, MarkEvery: 200 * time.Millisecond,
	})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = rec.Run(ctx) })
	for _, words := range []string{"", words} { // it must be watching first
		apply(t, c, words)
		last := c.HashKV(t, 0, 0).Header.Revision
		lab.Eventually(t, time.Minute, "the changes are stored", func() error {
			if s := rec.Status(); int64(s.Through) < last {
				return fmt.Errorf("%s at %d: %s", s.State, s.Through, s.Problem)
			}
			return nil
		})
	}
}

// TestCompare: copies of a member are forced and take writes of their own, under the ID of a cluster whose
// changes are recorded.
func TestCompare(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	apply(t, c, "a b")
	c.Stop(0)
	base := copyDir(t, c.DataDir(0))
	c.Restart(t, 0)
	c.WaitHealthy(t)
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	must(t, err)
	stored, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	must(t, err)
	id, err := age.GenerateX25519Identity()
	must(t, err)
	early, err := recoverFrom(t, base)
	must(t, err)
	if h := early.Compare(t.Context(), stored, nil, nil); h != nil {
		t.Errorf("an empty store: %+v", h)
	}
	recordWords(t, c, stored, id.Recipient(), "c -a d e") // revisions 4 to 7
	if h := early.Compare(t.Context(), stored, nil, nil); h.Relation != Unproven || h.Winner != "" ||
		!strings.Contains(h.Hint.String(), "--identity") {
		t.Errorf("without an identity: %+v", h)
	}
	for _, want := range []struct {
		name, words string
		relation    Relation
		winner      Side
		reason      string
	}{
		{"behind", "c -a compact", Same, Store, "revision 5 agree"},
		{"level", "c -a d e", Same, Survivor, "revision 7 agree"},
		{"ahead", "c -a d compact e f", Same, Survivor, "revision 7 agree"},
		{"shorter fork", "x", Forked, "", "revision 4 has different"},
		{"longer fork", "c -a x e f g", Forked, "", "revision 6 has different"},
		{"fork that only the hash shows", "c -b d compact e f", Forked, "", "HashKV at revision 7"},
		{"compacted", "c -a d e f compact", Unproven, "", "compacted at revision 8"},
		{"compacted fork", "c -a x e f compact", Forked, "", "revision 6 has different"},
	} {
		t.Run(want.name, func(t *testing.T) {
			h := forkOf(t, base, want.words).Compare(t.Context(), stored, []age.Identity{id}, nil)
			if h.Relation != want.relation || h.Winner != want.winner || h.Stored != 7 ||
				!strings.Contains(h.Reason, want.reason) {
				t.Errorf("got %+v, want %+v", h, want)
			}
		})
	}
}

// forkOf forces a copy of a data directory, changes it, and recovers it.
func forkOf(t *testing.T, base, words string) Result {
	t.Helper()
	c := lab.StartEtcdOn(t, "3.6", copyDir(t, base), "--force-new-cluster", "--unsafe-no-fsync",
		"--heartbeat-interval=10", "--election-timeout=100")
	apply(t, c, words)
	c.Stop(0)
	r, err := recoverFrom(t, c.DataDir(0))
	must(t, err)
	return r
}

func copyDir(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}
