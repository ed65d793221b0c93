package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestPruneFullStore checks that prune works on a full disk that refuses every new object, including the
// lease, and that backups can be stored again afterwards.
func TestPruneFullStore(t *testing.T) {
	lab.NeedRoot(t)
	for name, open := range map[string]func(t *testing.T, disk string) store.Config{
		"directory": func(_ *testing.T, disk string) store.Config {
			return store.Config{URL: "file://" +
				disk}
		},
		"versitygw": func(t *testing.T, disk string) store.Config {
			return lab.StartS3(t, lab.S3Options{Dir: disk}).StoreConfig()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := smallDisk(t, "8m")
			r := &rig{dir: disk, term: 2}
			var err error
			if r.id, err = age.GenerateX25519Identity(); err != nil {
				t.Fatal(err)
			}
			if r.st, err = store.Open(t.Context(), open(t, disk)); err != nil {
				t.Fatal(err)
			}
			r.repo = r.open(t)
			if err := r.repo.Admit(t.Context(), testCluster, time.Now()); err != nil {
				t.Fatal(err)
			}
			all := r.hours(t, 6, time.Now())
			fill(t, disk)
			if err := r.write(t, "main/coordination/more"); !errors.Is(err, store.NoSpace) {
				t.Fatalf("a full disk accepts an object: %v", err)
			}
			res, err := Prune(t.Context(), PruneOptions{
				Repo: r.open(t), Policy: retention.Policy{Last: 2},
				AllowUnverified: "a test", Host: "h",
			})
			if err != nil || res.Removed != 4 || !res.Full {
				t.Fatalf("prune: %+v, %v", res, err)
			}
			if l := r.listed(t); len(l.Backups) != 2 || l.Backups[0].ID != all[5].ID ||
				len(l.Unfinished) != 0 || len(l.Missing) != 0 {
				t.Errorf("after the prune: %+v", l)
			}
			if err := r.write(t, "main/coordination/more"); err != nil {
				t.Errorf("no space after the prune: %v", err)
			}
			// The plan was stored as soon as there was space, and is finished.
			if p, err := retention.PrunePlansOf(r.repo).Read(t.Context(), res.Plans[0]); err != nil ||
				len(p.Remove) != 4 {
				t.Errorf("the plan: %+v, %v", p, err)
			}
			plans := retention.PrunePlansOf(r.repo)
			if open, err := plans.Unfinished(t.Context()); err != nil || len(open) != 0 {
				t.Errorf("unfinished: %+v, %v", open, err)
			}
		})
	}
}

// TestPruneFullStoreHeld checks that a prune respects the lease of another one even if there is no space for
// its own.
func TestPruneFullStoreHeld(t *testing.T) {
	for _, says := range []store.Kind{store.NoSpace, store.Denied} { // as SeaweedFS does
		t.Run(string(says), func(t *testing.T) { testHeld(t, says) })
	}
}

func testHeld(t *testing.T, says store.Kind) {
	r := newRig(t)
	r.hours(t, 4, time.Now())
	if _, o, err := coord.TakeLease(t.Context(), r.repo.Store(), pruneLease,
		coord.LeaseClaim{Holder: "other", Tick: time.Now(), TTL: pruneTTL}); err != nil || o != coord.LeaseMine {
		t.Fatalf("%v, %v", o, err)
	}
	full, err := repo.Open(t.Context(), fullStore{r.st, says}, "main")
	if err != nil {
		t.Fatal(err)
	}
	o := PruneOptions{Repo: full, Policy: retention.Policy{Last: 2}, AllowUnverified: "a test", Host: "h"}
	if _, err := Prune(t.Context(), o); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("beside another prune: %v", err)
	}
	if l := r.listed(t); len(l.Backups) != 4 {
		t.Errorf("%d backups are left", len(l.Backups))
	}
	// A quota may be updated late: the store stays full whatever is deleted.
	o.Now = func() time.Time { return time.Now().Add(pruneTTL + peekMargin + 5*time.Second) }
	if res, err := Prune(t.Context(), o); err != nil || res.Removed != 2 {
		t.Errorf("after the other's lease: %+v, %v", res, err)
	}
}

// TestSeaweedFSQuota checks that a SeaweedFS bucket over its quota, which denies all writes, can be pruned.
func TestSeaweedFSQuota(t *testing.T) {
	lab.Soak(t)
	s3 := lab.StartS3(t, lab.S3Options{SeaweedFS: true})
	st, err := store.Open(t.Context(), s3.StoreConfig())
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{dir: t.TempDir(), term: 2, st: st}
	if r.id, err = age.GenerateX25519Identity(); err != nil {
		t.Fatal(err)
	}
	r.repo = r.open(t)
	if err := r.repo.Admit(t.Context(), testCluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	r.hours(t, 6, time.Now())
	putObject(t, st, "filler", make([]byte, 3<<20))
	s3.ExceedQuota()
	if err := r.write(t, "main/coordination/more"); !errors.Is(err, store.Denied) {
		t.Fatalf("a bucket over its quota accepts an object: %v", err)
	}
	res, err := Prune(t.Context(), PruneOptions{
		Repo: r.open(t), Policy: retention.Policy{Last: 2}, AllowUnverified: "a test", Host: "h",
	})
	if err != nil || res.Removed != 4 || !res.Full {
		t.Errorf("prune: %+v, %v", res, err)
	}
	if l := r.listed(t); len(l.Backups) != 2 {
		t.Errorf("after the prune: %+v", l)
	}
}

// smallDisk mounts a small file system.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// fill leaves no free byte on a disk.
func fill(t *testing.T, disk string) {
	t.Helper()
	f, err := os.Create(filepath.Join(disk, "filler"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	page := make([]byte, 4096)
	for err == nil {
		_, err = f.Write(page)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

// write writes an incompressible object.
func (r *rig) write(t *testing.T, key string) error {
	t.Helper()
	text := make([]byte, 1000)
	_, _ = rand.Read(text)
	_, err := r.st.Put(t.Context(), key, store.Source{Reader: bytes.NewReader(text), Size: int64(len(text))},
		store.PutOptions{})
	return err
}

// fullStore is a store over its quota: it refuses writes and allows deletions.
type fullStore struct {
	store.Store
	says store.Kind
}

func (f fullStore) Put(_ context.Context, key string, _ store.Source, _ store.PutOptions) (store.Info,
	error,
) {
	return store.Info{}, &store.Error{Op: "put", Key: key, Kind: f.says}
}
