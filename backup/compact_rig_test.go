package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

func (w *recorded) compactOptions(t *testing.T) CompactOptions {
	t.Helper()
	return CompactOptions{
		Repo: w.repo, Identities: []age.Identity{w.id}, Recipients: []age.Recipient{w.id.Recipient()},
		Scratch: filepath.Join(t.TempDir(), "scratch"),
		Host:    "h",
	}
}

// changed makes changes, has a member's hash of them recorded, and stops the recorder, so that the store does
// not change any more.
func (w *recorded) changed(t *testing.T, n int) object.Revision {
	t.Helper()
	w.loads++
	seed := lab.Seed(t) + w.loads
	load := changestest.Workload{Client: w.cli, Seed: seed, Leases: true, TTL: 600}
	rev, err := load.Run(t.Context(), n)
	if err != nil {
		t.Fatal(err)
	}
	w.through(t, max(object.Revision(rev), w.put(t, "witness", witness)))
	if _, err := w.cli.Compact(t.Context(), rev-20); err != nil {
		t.Fatal(err)
	}
	w.rec.Prove()
	lab.Eventually(t, time.Minute, "a proof", func() error {
		if w.rec.Status().Proof == 0 {
			return errors.New("none yet")
		}
		return nil
	})
	last := w.put(t, "last", "1") // a proof is stored with the next segment
	w.through(t, last)
	if err := w.rec.Stop(); err != nil {
		t.Fatal(err)
	}
	return last
}

// manifests returns the keys of all manifests in the repository.
func (w *recorded) manifests(t *testing.T) (keys []string) {
	t.Helper()
	c, err := w.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range c.Entries {
		if e.Manifest.Key != "" {
			keys = append(keys, e.Manifest.Key)
		}
	}
	return keys
}

// restores exports a backup, restores it with etcdutl, and compares the hash.
func (w *recorded) restores(t *testing.T, version string, m *object.Manifest, hash uint32) {
	t.Helper()
	file, dir := filepath.Join(t.TempDir(), "plain.db"), filepath.Join(t.TempDir(), "restored")
	if _, err := Export(t.Context(), ExportOptions{
		Repo: w.repo, Point: point.Point{ID: m.ID},
		Identities: []age.Identity{w.id}, To: file,
	}); err != nil {
		t.Fatal(err)
	}
	lab.Etcdutl(t, "snapshot", "restore", file, "--data-dir", dir)
	etcd := lab.StartEtcdOn(t, version, dir)
	if got := etcd.HashKV(t, 0, int64(m.Database.Revision)); got.Hash != hash {
		t.Errorf("restored with etcdutl, HashKV(%d) is %08x, want %08x", m.Database.Revision, got.Hash, hash)
	}
}

func reopened(t *testing.T, st store.Store) *repo.Repo {
	t.Helper()
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// hide removes an object until the end of the test.
func (w *recorded) hide(t *testing.T, key string) {
	t.Helper()
	path, away := filepath.Join(w.dir, key), filepath.Join(t.TempDir(), "away")
	if err := os.Rename(path, away); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.Rename(away, path); err != nil {
			t.Error(err)
		}
	})
}

// replace changes an object until the end of the test.
func (w *recorded) replace(t *testing.T, key string, change func([]byte) []byte) {
	t.Helper()
	path := filepath.Join(w.dir, key)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, change(bytes.Clone(good)), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.WriteFile(path, good, 0o600); err != nil {
			t.Error(err)
		}
	})
}

// witnessed returns the segment with the put of the witness.
func (w *recorded) witnessed(t *testing.T, segs []object.Segment) object.Segment {
	t.Helper()
	resp, err := w.cli.Get(t.Context(), "witness")
	if err != nil || len(resp.Kvs) != 1 {
		t.Fatalf("%v, %v", resp, err)
	}
	rev := object.Revision(resp.Kvs[0].ModRevision)
	i := slices.IndexFunc(segs, func(s object.Segment) bool { return s.First <= rev && rev <= s.Last })
	return segs[i]
}

// lying returns a segment, sealed as by a recorder, in which the value of one put differs from the cluster's.
func (w *recorded) lying(t *testing.T, seg object.Segment, obj []byte) []byte {
	t.Helper()
	in, err := changelog.NewUnsealReader(io.NopCloser(bytes.NewReader(obj)), true, []age.Identity{w.id})
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	dec, err := changelog.NewDecoder(in, 4096)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	seal, err := changelog.NewSealWriter(&out, []age.Recipient{w.id.Recipient()})
	if err != nil {
		t.Fatal(err)
	}
	enc, err := changelog.NewEncoder(seal, dec.Header())
	lied := false
	for err == nil {
		var r *changelog.Record
		if r, err = dec.Next(); err != nil {
			break
		}
		if at := bytes.Index(r.Event.Value, []byte(witness)); r.Kind == changelog.KindEvent && at >= 0 {
			r.Event.Value = bytes.Clone(r.Event.Value) // which the decoder has not hashed yet
			r.Event.Value[at] ^= 1
			lied = true
		}
		err = enc.Add(r)
	}
	if !errors.Is(err, io.EOF) || !lied {
		t.Fatalf("segment %s of SHA-256 %x: falsified %v, %v", seg.Key, sha256.Sum256(obj), lied, err)
	}
	if err := errors.Join(enc.Close(), seal.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
