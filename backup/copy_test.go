package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

func open(t *testing.T, st store.Store) *repo.Repo {
	t.Helper()
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// sameBytes compares all objects below two directories except those that belong to one store.
func sameBytes(t *testing.T, a, b string) {
	t.Helper()
	n := 0
	for _, pattern := range []string{
		"main/repository.json", "main/*/snapshots/*/*", "main/successors/*",
		"main/coordination/verified/*.json", "main/coordination/verified/changes/*",
		"main/coordination/recorded/*", "main/*/changes/*/*",
	} {
		files, err := filepath.Glob(filepath.Join(a, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			n++
			x, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			y, err := os.ReadFile(b + strings.TrimPrefix(f, a))
			if err != nil || !bytes.Equal(x, y) {
				t.Errorf("%s differs in the copy (%v)", f, err)
			}
		}
	}
	if n < 10 {
		t.Errorf("only %d objects were compared", n)
	}
}

// TestCopy checks that the copy has the same bytes for objects of every kind, even if it is interrupted
// repeatedly.
func TestCopy(t *testing.T) {
	r := fullRig(t)
	dir, st := directory(t)
	tries := 0
	for left := 0; ; left++ {
		tries++
		dying := open(t, &mortalPuts{Store: st, left: left})
		out, err := Copy(t.Context(), CopyOptions{From: r.repo, To: dying})
		there := open(t, st)
		l, listErr := List(t.Context(), ListOptions{Repo: there})
		if listErr != nil || len(l.Missing) != 0 {
			t.Fatalf("after %d puts: %+v, %v", left, l, listErr)
		}
		if err == nil {
			if out.Copied+out.Skipped != 2 || !out.OK {
				t.Errorf("%+v", out)
			}
			break
		}
		if !errors.Is(err, store.Unavailable) || left > 20 {
			t.Fatalf("after %d puts: %v", left, err)
		}
	}
	if tries < 3 {
		t.Errorf("it was interrupted only %d times", tries-1)
	}
	sameBytes(t, r.dir, dir)
	out, err := Copy(t.Context(), CopyOptions{From: r.repo, To: open(t, st)})
	if err != nil || out.Skipped != 2 || out.Bytes != 0 || out.Documents != 0 {
		t.Errorf("a second time: %+v, %v", out, err)
	}
}

// mortalPuts is a store whose puts fail after some.
type mortalPuts struct {
	store.Store
	mu   sync.Mutex
	left int
}

// next reports whether one more put succeeds. A copy writes several objects at once.
func (m *mortalPuts) next() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left--
	return m.left >= 0
}

func (m *mortalPuts) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (store.Info,
	error,
) {
	if !m.next() {
		return store.Info{}, &store.Error{
			Op: "put", Key: key, Kind: store.Unavailable,
			Err: errors.New("died"),
		}
	}
	return m.Store.Put(ctx, key, src, o)
}

// lying is a store that stores other bytes than it receives, and reports no hash.
type lying struct{ store.Store }

func (l lying) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (store.Info,
	error,
) {
	if !strings.Contains(key, ".db.zst") {
		return l.Store.Put(ctx, key, src, o)
	}
	b := make([]byte, src.Size)
	b[0] = 1
	return l.Store.Put(ctx, key, store.Source{Reader: bytes.NewReader(b), Size: src.Size}, o)
}

func (l lying) Head(ctx context.Context, key string) (store.Info, error) {
	i, err := l.Store.Head(ctx, key)
	i.SHA256 = [32]byte{}
	return i, err
}

// TestCopyChecksWhatArrived checks that an object whose copy differs gets no manifest.
func TestCopyChecksWhatArrived(t *testing.T) {
	r := fullRig(t)
	_, st := directory(t)
	out, err := Copy(t.Context(), CopyOptions{From: r.repo, To: open(t, lying{st})})
	if err != nil || out.Failed != 2 || out.OK {
		t.Errorf("%+v, %v", out, err)
	}
	l, err := List(t.Context(), ListOptions{Repo: open(t, st)})
	if err != nil || len(l.Backups) != 0 || len(l.Unfinished) != 2 {
		t.Errorf("%+v, %v", l, err)
	}
}

// TestCopyDamaged checks that damaged objects are not copied, and that all others are.
func TestCopyDamaged(t *testing.T) {
	r := fullRig(t)
	l := r.listed(t)
	bad := l.Backups[0]
	for _, key := range r.objects(t) {
		if strings.Contains(key, string(bad.ID)+".db") {
			b, err := os.ReadFile(r.file(key))
			if err != nil {
				t.Fatal(err)
			}
			b[len(b)-1] ^= 1
			if err := os.WriteFile(r.file(key), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	dir, st := directory(t)
	out, err := Copy(t.Context(), CopyOptions{From: r.repo, To: open(t, st)})
	if err != nil || out.Failed != 1 || out.Copied != 1 {
		t.Errorf("%+v, %v", out, err)
	}
	if found, _ := filepath.Glob(filepath.Join(dir, "main", "*", "snapshots", "*",
		"*"+string(bad.ID)+"*")); len(found) != 0 {
		t.Errorf("%v is there", found)
	}
}

// TestCopyForeign checks that another cluster's repository is not written to.
func TestCopyForeign(t *testing.T) {
	r := fullRig(t)
	_, st := directory(t)
	there := open(t, st)
	if err := there.Admit(t.Context(), 0xdd, time.Now()); err != nil {
		t.Fatal(err)
	}
	_, err := Copy(t.Context(), CopyOptions{From: r.repo, To: there})
	if fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("got %v", err)
	}
	if l, err := List(t.Context(), ListOptions{Repo: there}); err != nil || l.Objects != 1 {
		t.Errorf("%+v, %v", l, err)
	}
}

// TestCopyChanges checks that the change log is copied and can be verified there. A segment that is damaged
// here, or different there, is reported, and the others are copied. The second store's own results stay.
func TestCopyChanges(t *testing.T) {
	r := fullRig(t)
	c, err := r.repo.Catalog(t.Context())
	if err != nil || len(c.Segments) != 3 {
		t.Fatal(len(c.Segments), err)
	}
	dir, st := directory(t)
	there := &rig{dir: dir, st: st, id: r.id, repo: open(t, st)}
	out, err := Copy(t.Context(), CopyOptions{From: r.repo, To: there.repo})
	if err != nil || !out.OK || out.Changes.Copied != 3 || out.Changes.Bytes == 0 {
		t.Fatalf("%+v, %v", out, err)
	}
	if rep, err := verify.Run(t.Context(), there.verifyOptions(t)); err != nil || !rep.OK ||
		len(rep.Changes) != 1 || rep.Changes[0].Segments != 3 {
		t.Errorf("the copy: %+v, %v", rep, err)
	}
	line := c.Segments[0].Timeline
	at := time.Now().Add(time.Hour).UTC().Truncate(time.Second)
	own := coord.VerifiedRange{
		First: c.Segments[0].First, Last: c.Segments[2].Last, Level: coord.LevelRebuilt,
		OK: true, At: at, Host: "there",
	}
	if err := there.repo.Marks().PutVerifiedRanges(t.Context(), line, 1,
		[]coord.VerifiedRange{own}); err != nil {
		t.Fatal(err)
	}

	var plain, sealed object.Segment
	for _, s := range c.Segments {
		if s.Encrypted {
			sealed = s
		} else {
			plain = s
		}
	}
	b, err := os.ReadFile(r.file(plain.Key))
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := errors.Join(os.WriteFile(r.file(plain.Key), b, 0o600), os.Remove(there.file(plain.Key)),
		os.WriteFile(there.file(sealed.Key), b, 0o600)); err != nil {
		t.Fatal(err)
	}
	out, err = Copy(t.Context(), CopyOptions{From: r.repo, To: open(t, st)})
	if err != nil || out.OK || out.Changes.Failed != 2 || out.Changes.Skipped != 1 ||
		len(out.Changes.Problems) != 2 {
		t.Errorf("%+v, %v", out, err)
	}
	if _, err := os.Stat(there.file(plain.Key)); err == nil {
		t.Error("the damaged segment was copied")
	}
	if marked, err := there.repo.Marks().VerifiedRanges(t.Context(), line); err != nil || len(marked) != 1 ||
		marked[0].Host != "there" {
		t.Errorf("the second store's own marks: %+v, %v", marked, err)
	}
}
