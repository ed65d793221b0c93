package repo

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
)

func TestManifestRoundTrip(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	m := repotest.TakeBackup(t, r, object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 10, repotest.Day)
	e, _ := catalog(t, r).Find(m.ID)
	got, err := r.Manifest(t.Context(), e)
	if diff := cmp.Diff(m, got); err != nil || diff != "" {
		t.Fatalf("%v\n%s", err, diff)
	}
	body, err := r.Data(t.Context(), m, 5, 7)
	if err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 20)
	n, _ := body.Read(buf)
	if err := body.Close(); err != nil ||
		string(buf[:n]) != string(repotest.GetRaw(t, r.Store(), m.Object.Key)[5:12]) {
		t.Fatalf("Data: %x, %v", buf[:n], err)
	}
	if want := []string{
		object.ManifestKey(m.Timeline, 10, m.ID),
		m.Object.Key,
	}; len(repotest.KeysOf(t, r.Store())) != 2 ||
		!repotest.Exists(t, r.Store(), want[0]) || !repotest.Exists(t, r.Store(), want[1]) {
		t.Errorf("objects %q, want %q", repotest.KeysOf(t, r.Store()), want)
	}
}

// A manifest is believed only where it lies, about what it says, with its data there. The listing is believed
// in nothing.
func TestManifestChecks(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	tl := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	m := repotest.TakeBackup(t, r, tl, 10, repotest.Day)
	other := repotest.TakeBackup(t, r, tl, 11, repotest.Day.Add(time.Hour))
	e, _ := catalog(t, r).Find(m.ID)
	key := object.ManifestKey(tl, 10, m.ID)
	raw := repotest.GetRaw(t, r.Store(), key)

	bare := Entry{Timeline: tl, Revision: 10, ID: m.ID} // an incomplete listing
	wrong := e
	wrong.Data.Size++
	for name, e := range map[string]Entry{"listed": e, "not listed": bare, "listed wrongly": wrong} {
		if _, err := r.Manifest(t.Context(), e); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	foreign := *m
	foreign.Cluster = "other"
	foreignDoc, err := object.EncodeManifest(&foreign)
	if err != nil {
		t.Fatal(err)
	}
	for name, doc := range map[string][]byte{
		"another backup's":         repotest.GetRaw(t, r.Store(), object.ManifestKey(tl, 11, other.ID)),
		"another cluster's":        foreignDoc,
		"damaged":                  append([]byte{' '}, raw...),
		"inconsistent":             repotest.Reseal(t, raw, `"size": 512`, `"size": 513`),
		"with a wrong object name": repotest.Reseal(t, raw, `"key": "cdf8`, `"key": "cdf9`),
	} {
		repotest.PutRaw(t, r.Store(), key, doc)
		if _, err := r.Manifest(t.Context(), e); !errors.Is(err, object.ErrDamaged) ||
			!strings.Contains(err.Error(), string(m.ID)) {
			t.Errorf("%s: %v, want %v with the ID", name, err, object.ErrDamaged)
		}
	}
	newer, err := object.Seal("snapshot", 2, m)
	if err != nil {
		t.Fatal(err)
	}
	repotest.PutRaw(t, r.Store(), key, newer)
	if _, err := r.Manifest(t.Context(), e); !errors.Is(err, object.ErrNewerFormat) {
		t.Errorf("newer: %v, want %v", err, object.ErrNewerFormat)
	}
	repotest.PutRaw(t, r.Store(), key, raw)

	data := repotest.GetRaw(t, r.Store(), m.Object.Key)
	repotest.PutRaw(t, r.Store(), m.Object.Key, data[1:])
	if _, err := r.Manifest(t.Context(), bare); !errors.Is(err, object.ErrDamaged) {
		t.Errorf("shorter data: %v, want %v", err, object.ErrDamaged)
	}
	if err := r.Store().Delete(t.Context(), m.Object.Key); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Manifest(t.Context(), bare); !errors.Is(err, ErrNoData) ||
		errors.Is(err, object.ErrDamaged) {
		t.Errorf("no data: %v, want %v", err, ErrNoData)
	}
	if err := r.Store().Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Manifest(t.Context(), e); !errors.Is(err, store.NotFound) {
		t.Errorf("no manifest: %v, want %v", err, store.NotFound)
	}
}

// What is put is what the manifest says, exclusively, and nothing else is left behind.
func TestPutRefuses(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	m, data := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 10, repotest.Day)
	wrong := append([]byte{1}, data...)
	renamed := *m
	renamed.Object.Key = "repository.json"
	short := repotest.Source(data)
	short.Reader = repotest.Source(data[:9]).Reader
	for name, c := range map[string]struct {
		m   *object.Manifest
		src store.Source
	}{
		"another size": {m, repotest.Source(wrong)},
		"another hash": {m, store.Source{
			Reader: repotest.Source(data).Reader, Size: int64(len(data)),
			SHA256: [32]byte{1},
		}},
		"no hash": {m, store.Source{Reader: repotest.Source(data).Reader, Size: int64(len(data))}},
		"a lie": {m, store.Source{
			Reader: repotest.Source(wrong[:len(data)]).Reader, Size: int64(len(data)),
			SHA256: m.Object.SHA256,
		}},
		"an early end": {m, short},
		"another key":  {&renamed, repotest.Source(data)},
	} {
		if err := r.PutData(t.Context(), c.m, c.src); err == nil {
			t.Errorf("%s: stored", name)
		}
	}
	foreign := *m
	foreign.Cluster = "other"
	if err := r.PutManifest(t.Context(), &foreign); err == nil {
		t.Error("PutManifest accepts another cluster's manifest")
	}
	if got := repotest.KeysOf(t, st); got != nil {
		t.Fatalf("leftover objects %q", got)
	}
	if err := r.PutData(t.Context(), m, repotest.Source(data)); err != nil {
		t.Fatal(err)
	}
	if err := r.PutData(t.Context(), m, repotest.Source(data)); !errors.Is(err, store.Exists) {
		t.Errorf("data again: %v, want %v", err, store.Exists)
	}
	for range 2 { // the second one is like a resumed copy
		if err := r.PutManifest(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	changed := *m
	changed.Source.Host = "elsewhere"
	if err := r.PutManifest(t.Context(), &changed); !errors.Is(err, store.Exists) {
		t.Errorf("a changed manifest: %v, want %v", err, store.Exists)
	}
}

// A store that dies at any operation leaves either no backup or a whole one.
func TestDeathWhileWriting(t *testing.T) {
	for at := range 8 {
		st, _ := repotest.FileStore(t)
		n := 0
		dying := storetest.WithHooks(st, storetest.Hooks{
			Before: func(_ context.Context, op, key string) error {
				if n++; n > at {
					return storetest.DeadError(op, key)
				}
				return nil
			},
		})
		m, data := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 10, repotest.Day)
		r, err := Open(t.Context(), dying, "main")
		if err == nil {
			err = r.Admit(t.Context(), repotest.ClusterA, repotest.Day)
		}
		if err == nil {
			err = r.PutData(t.Context(), m, repotest.Source(data))
		}
		if err == nil {
			err = r.PutManifest(t.Context(), m)
		}
		c := catalog(t, openRepo(t, st))
		if (err == nil) != (len(c.Backups()) == 1) || len(c.MissingData()) > 0 || err != nil &&
			!errors.Is(err, store.Unreachable) {
			t.Errorf("death after %d operations: %v; %d backups, %d without data", at, err, len(c.Backups()),
				len(c.MissingData()))
		}
	}
}
