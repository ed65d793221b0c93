package timeline

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
)

func creation(rev revision.Revision, sub int64, key string) (revision.Record, revision.KeyValue) {
	kv := revision.KeyValue{Key: []byte(key), CreateRevision: int64(rev), ModRevision: int64(rev), Version: 1}
	return revision.Record{Revision: rev, Sub: sub, Value: changestest.Marshal(kv)}, kv
}

// creations has two new keys in each revision from 2 to 9.
func creations() (all []revision.Record) {
	for i := range int64(16) {
		r, _ := creation(revision.Revision(2+i/2), i%2, fmt.Sprint(i))
		all = append(all, r)
	}
	return all
}

func fileOf(t *testing.T, records []revision.Record, compact revision.Revision) *dbfile.File {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true})
	if err != nil {
		t.Fatal(err)
	}
	db.Update(func(tx *bolt.Tx) error {
		keys, _ := tx.CreateBucket([]byte("key"))
		meta, _ := tx.CreateBucket([]byte("meta"))
		for _, r := range records {
			keys.Put(r.AppendKey(nil), r.Value)
		}
		return meta.Put([]byte("finishedCompactRev"), revision.Record{Revision: compact}.AppendKey(nil))
	})
	db.Close()
	f, err := dbfile.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// TestOverlap: every difference in the shared revisions is evidence, except a record that was compacted away.
func TestOverlap(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for round := range 150 {
		stored, compact, i := creations(), revision.Revision(rng.IntN(10)), rng.IntN(16)
		at := stored[i].Revision
		want := 4 <= at && at <= 8
		switch round % 3 {
		case 0:
			stored[i], _ = creation(at, stored[i].Sub, "other")
		case 1:
			more, _ := creation(at, 2, "more")
			stored = append(stored, more)
		case 2:
			stored, want = slices.Delete(stored, i, i+1), want && at > compact
		}
		var o Overlap
		for _, r := range creations()[4:14] {
			o.Add(r)
		}
		err := o.Compare(t.Context(), fileOf(t, stored, compact))
		found, ok := errors.AsType[*ContradictionError](err)
		if ok != want || ok && found.Revision != at || !ok && err != nil {
			t.Errorf("round %d: revision %d differs, compacted at %d: %v", round, at, compact, err)
		}
	}
}

// TestSuccessionLimit: records beyond the limit are not read, and their keys do not count as absent.
func TestSuccessionLimit(t *testing.T) {
	f := fileOf(t, creations(), 0)
	for limit, want := range map[int]bool{14: false, 15: true, AllRecords: true} {
		var s Succession
		s.Add(revision.Record{Revision: 10, Tombstone: true}, revision.KeyValue{Key: []byte("0")})
		s.Add(creation(11, 0, "1"))
		if err := s.Finish(t.Context(), f, limit); (err != nil) != want {
			t.Errorf("limit %d: %v", limit, err)
		}
	}
}
