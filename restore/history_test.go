package restore

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

// TestForgedHistory: forged names in the store neither raise the default bump nor make a cluster ID look
// used. The record of a restore by a machine with a new key lets the next host continue that restore.
func TestForgedHistory(t *testing.T) {
	key := func() *trust.Signer {
		_, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		return trust.NewSigner(private)
	}
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	m1 := key()
	open := func(own *trust.Signer) *repo.Repo {
		ring := &trust.Ring{}
		ring.AddOwn(trust.Pin{Host: "own", Key: own.Key()})
		ring.Add(trust.Pin{Host: "m1", Key: m1.Key()}, trust.Host)
		r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
		if err != nil {
			t.Fatal(err)
		}
		return r.Trusting(&trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) {
			return own,
				nil
		}})
	}
	now := time.Now()
	forged := object.Timeline{Cluster: 0xbad, Cut: 1}
	for _, name := range []string{
		object.ManifestKey(forged, object.RevisionMax, object.NewSnapshotID(now)),
		object.SegmentKey(object.Timeline{Cluster: 0xbad2, Cut: 1}, object.RevisionMax, object.RevisionMax,
			object.NewSnapshotID(now), true),
	} {
		src := store.Source{Reader: bytes.NewReader([]byte("x")), Size: 1, SHA256: sha256.Sum256([]byte("x"))}
		if _, err := st.Put(t.Context(), "main/"+name, src, store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	from := object.NewSnapshotID(now.Add(-time.Hour))
	restored := repo.Successor{
		ClusterID: 0xc2, From: from, Revision: 7, NewRevision: 1_000_000_007,
		Restored: now, Host: "new",
	}
	if err := open(key()).AddSuccessor(t.Context(), restored); err != nil {
		t.Fatal(err)
	}

	r := open(key())
	c, err := r.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Entries) != 1 || len(c.Segments) != 1 {
		t.Fatalf("the forged names are not plausible: %+v", c)
	}
	h, err := readHistory(t.Context(), r, c)
	if err != nil {
		t.Fatal(err)
	}
	if h.highestKnown() != 0 || len(h.lived) != 0 {
		t.Errorf("forged names count: highest %d, clusters %v", h.highestKnown(), h.lived)
	}
	bumps, clusters := h.joinable(from, 7, now)
	if len(bumps) != 1 || bumps[0] != 1_000_000_000 || clusters[0] != 0xc2 {
		t.Errorf("the restore of a new machine is not continued: %v, %v", bumps, clusters)
	}
}
