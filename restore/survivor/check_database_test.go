package survivor

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/integration/lab"
	"etcd-steward/restore/datadir"
)

// openUnchecked passes a file to bbolt, as if the checks before had missed its damage.
func openUnchecked(_ context.Context, path string) error {
	db, err := bolt.Open(path, 0o400, &bolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		return err
	}
	return db.Close()
}

// TestCheckerCrashes: a panic of bbolt ranks a directory last. A child that is killed ranks nothing.
func TestCheckerCrashes(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 200})
	c.Stop(0)
	torn := copyDir(t, c.DataDir(0))
	db, err := os.ReadFile(datadir.DBPath(torn))
	must(t, err)
	// The records of revision 2 are now out of order.
	db = bytes.ReplaceAll(db, []byte("\x00\x00\x00\x02_\x00"), []byte("\x00\x00\x7f\x02_\x00"))
	must(t, os.WriteFile(datadir.DBPath(torn), db, 0o600))

	o := options(t, torn)
	o.From, o.Checker = append(o.From, Source{Path: c.DataDir(0)}), Checker{os.Args[0], "bbolt"}
	r, err := recoverWith(t, o)
	must(t, err)
	if last := r.Ranked[1]; r.Info.Keys != 200 || !strings.Contains(last.Damage, "panic: freepages") {
		t.Errorf("recovered %d keys; the damage of %s is %q", r.Info.Keys, last.Path, last.Damage)
	}

	o.Checker = Checker{"sh", "-c", "kill -9 $$"}
	if r, err = recoverWith(t, o); err == nil || !strings.Contains(err.Error(), "killed") || r.Ranked != nil {
		t.Errorf("got %v, %v", r.Ranked, err)
	}
}
