package standby_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/integration/crash"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// killJob is an update whose process is killed when the database has reached a size.
type killJob struct {
	Dir, Store, Identity string
	Size                 int64
}

func TestKilledChild(t *testing.T) {
	var j killJob
	crash.Job(t, &j)
	st := must(store.Open(t.Context(), store.Config{URL: "file://" + j.Store}))
	go func() {
		for ; ; time.Sleep(100 * time.Microsecond) {
			if st, err := os.Stat(filepath.Join(j.Dir, "standby.db")); err == nil && st.Size() >= j.Size {
				syscall.Kill(os.Getpid(), syscall.SIGKILL)
			}
		}
	}()
	must(standby.Update(t.Context(), standby.Options{
		Dir: j.Dir, Repo: must(repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))),
		Identities: []age.Identity{must(age.ParseX25519Identity(j.Identity))},
	}))
}

// TestKilled kills updates while they fetch and while they append several transactions. Each time a reader
// must get the right database or none, and the last update must finish.
func TestKilled(t *testing.T) {
	lab.Soak(t)
	r := newRig(t)
	for i := range 60 {
		must(r.cli.Put(t.Context(), fmt.Sprint("large", i), strings.Repeat("x", 1<<20)))
	}
	head := r.write(20)
	j := killJob{Dir: r.Dir, Store: r.storeDir, Identity: r.Identities[0].(*age.X25519Identity).String()}
	kills := 0
	for _, j.Size = range []int64{0, 1, 1 << 20, 30 << 20, 45 << 20} {
		if crash.Run(t, ".", "TestKilledChild", j) {
			kills++
		}
		if standby.Check(r.Dir, r.first) == nil {
			t.Logf("size %d: %+v", j.Size, r.wantEqual(point.Point{}))
		}
	}
	if s := r.update(); s.Revision != head || kills < 2 {
		t.Errorf("after %d kills: %+v", kills, s)
	}
	r.wantEqual(point.Point{})
}
