package daemon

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
	"etcd-steward/cmd/internal/health/checkup"
)

// TestForgedHidesNothing checks that garbage dated now does not hide that the newest real backup is old, and
// neither does a forged backup if keys are pinned.
func TestForgedHidesNothing(t *testing.T) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	signer, ring := trust.NewSigner(private), &trust.Ring{}
	policy := &trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) { return signer, nil }}
	ring.AddOwn(trust.Pin{Host: "m1", Key: signer.Key()})
	st, err := store.Open(t.Context(), store.Config{URL: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	open := func(p *trust.Policy) *repo.Repo {
		r, err := repo.Open(t.Context(), st, "main")
		if err != nil {
			t.Fatal(err)
		}
		return r.Trusting(p)
	}
	put := func(r *repo.Repo, ago time.Duration) object.SnapshotID {
		data := make([]byte, 400)
		sum := object.SHA256(sha256.Sum256(data))
		m := &object.Manifest{
			ID: object.NewSnapshotID(time.Now().Add(-ago)), Cluster: "main", Timeline: line,
			Source:   object.Source{MemberID: "8e9e05c52164694d"},
			Database: object.Database{Revision: 5, Size: 512, SHA256: sum},
			Object: object.DataObject{
				Size: 400, SHA256: sum, Recipients: []string{"age1x"},
				BlockSize: 1 << 20, Blocks: []object.Block{{Size: 200, SHA256: sum}},
			},
		}
		m.Object.Key = object.DataKey(line, 5, m.ID, true)
		src := store.Source{Reader: bytes.NewReader(data), Size: 400, SHA256: sum}
		if err := r.PutData(t.Context(), m, src); err != nil {
			t.Fatal(err)
		}
		if err := r.PutManifest(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		return m.ID
	}
	honest := open(policy)
	old := put(honest, 50*time.Hour)
	id := object.NewSnapshotID(time.Now())
	for _, key := range []string{object.ManifestKey(line, 6, id), object.DataKey(line, 6, id, true)} {
		src := store.Source{Reader: bytes.NewReader(nil), SHA256: sha256.Sum256(nil)}
		if _, err := honest.Store().Put(t.Context(), key, src, store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	newest := func(why string, want object.SnapshotID) {
		t.Helper()
		c, err := honest.Catalog(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f, err := checkup.Read(t.Context(), honest, c, nil)
		if m := f.Newest; err != nil || m == nil || m.ID != want {
			t.Errorf("%s: the newest backup is %+v, %v; want %s", why, m, err, want)
		}
	}
	newest("garbage", old)
	forged := put(open(nil), time.Hour)
	newest("no key is pinned, and it may be another master's", forged)
	ring.Add(trust.Pin{Host: "m1", Key: signer.Key()}, trust.Host)
	newest("forged", old)
}
