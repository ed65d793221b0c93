package lab

import (
	"encoding/binary"
	"path/filepath"
	"runtime"
	"sync"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// FillOffline does what Fill does, one revision per key, by writing the records into the db file of a member
// that is stopped, which is several times as fast. Other members do not learn of the records, and the
// member's log does not tell how they came about.
func FillOffline(t T, dataDir string, o FillOptions) {
	t.Helper()
	if o.Keys == 0 {
		o.Keys = 1000
	}
	db, err := bolt.Open(filepath.Join(dataDir, "member", "snap", "db"), 0o600, &bolt.Options{
		NoFreelistSync: true, FreelistType: bolt.FreelistMapType, NoSync: true,
		NoGrowSync: true, InitialMmapSize: 2 * (o.First + o.Keys) * o.valueSize(),
	})
	if err != nil {
		t.Fatalf("fill %s: %v", dataDir, err)
	}
	defer func() { _ = db.Close() }()
	const batch = 16 << 10
	for from := 0; from < o.Keys; from += batch {
		if err := db.Update(func(tx *bolt.Tx) error {
			b := tx.Bucket([]byte("key"))
			b.FillPercent = 0.9 // as etcd does for what comes in order
			next := uint64(firstRevision)
			if last, _ := b.Cursor().Last(); last != nil {
				next = binary.BigEndian.Uint64(last) + 1
			}
			for i, v := range records(o, from, min(from+batch, o.Keys), next) {
				key := make([]byte, 17) // main revision, '_', sub revision: storage/mvcc/revision.go
				binary.BigEndian.PutUint64(key, next+uint64(i))
				key[8] = '_'
				if err := b.Put(key, v); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			t.Fatalf("fill %s: %v", dataDir, err)
		}
	}
	if err := db.Sync(); err != nil {
		t.Fatalf("fill %s: %v", dataDir, err)
	}
}

// firstRevision is the first that a new cluster gives to a change.
const firstRevision = 2

// records are the stored forms of keys from..to, from a revision on, made by all cores.
func records(o FillOptions, from, to int, revision uint64) [][]byte {
	out := make([][]byte, to-from)
	var wg sync.WaitGroup
	cores := runtime.GOMAXPROCS(0)
	for c := range cores {
		wg.Go(func() {
			for i := c; i < len(out); i += cores {
				rev := int64(revision) + int64(i)
				kv := &mvccpb.KeyValue{
					Key: []byte(o.Key(o.First + from + i)), CreateRevision: rev,
					ModRevision: rev, Version: 1, Value: o.Value(o.First + from + i),
				}
				b, err := proto.Marshal(kv)
				if err != nil {
					panic("unreachable: " + err.Error())
				}
				out[i] = b
			}
		})
	}
	wg.Wait()
	return out
}
