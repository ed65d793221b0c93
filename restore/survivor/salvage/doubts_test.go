package salvage

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// compactedFirst returns a sound database, and the puts of key0 to key11. A compaction has removed key0,
// whose record was the first. Free pages still have it, in a tree that ends like the real one.
func compactedFirst(t *testing.T) (path string, log []*pb.InternalRaftRequest) {
	path, log = twelvePuts(t, 12, 14)
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bolt.Tx) error {
		keys := tx.Bucket([]byte(keyBucket))
		first, _ := keys.Cursor().First()
		return errors.Join(keys.Delete(first),
			tx.Bucket([]byte(metaBucket)).Put([]byte(indexKey), []byte{0, 0, 0, 0, 0, 0, 0, 112}))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return path, log
}

// salvageDeletion salvages that database. Its log has the deletion of key0, but the record that decided its
// condition is compacted too. The later requests follow the database's last commit.
func salvageDeletion(t *testing.T, later ...*pb.InternalRaftRequest) *Report {
	db, log := compactedFirst(t)
	log = append(log, &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: []byte("older than the log"), Target: pb.Compare_VALUE,
			TargetUnion: &pb.Compare_Value{Value: []byte("yes")},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("key0")},
		}}},
	}})
	return salvageWith(t, db, append(log, later...))
}

func salvageWith(t *testing.T, db string, log []*pb.InternalRaftRequest) *Report {
	r, err := Run(t.Context(), inputOf(db, encodeRequests(t, log)), filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestCompactedDeletion: the key stays deleted, or is named.
func TestCompactedDeletion(t *testing.T) {
	r := salvageDeletion(t)
	isNamed := slices.Equal(r.Unvouched.First, []string{"key0"})
	if r.FromPages-int64(r.Unvouched.Count) != 11 || r.FromPages > 11 && !isNamed {
		t.Errorf("want 11 keys without a doubt, and key0 only with one: %+v", r)
	}
}

// TestWriteAfterCompactedDeletion: the new key can get the old one's version, and the deletion's revision.
func TestWriteAfterCompactedDeletion(t *testing.T) {
	r := salvageDeletion(t, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("key0"), Value: []byte("new")}})
	if !slices.Contains(r.Undecided.First, "key0") {
		t.Errorf("key0 is not named: %+v", r)
	}
	if r.Revision != 15 && !r.Unaligned {
		t.Errorf("want revision 15, or a doubt about it: %+v", r)
	}
}

// TestDroppedRecord: the record of key5 counts as torn, since the log has only another value for it. The log
// makes its revision for another key, so that is not reported as missing.
func TestDroppedRecord(t *testing.T) {
	db, log := compactedFirst(t)
	log[5].Put.Key = []byte("another")
	r := salvageWith(t, db, append(log, &pb.InternalRaftRequest{
		Put: &pb.PutRequest{Key: []byte("key5"), IgnoreLease: true},
	}))
	if !slices.Contains(r.Stale.First, "key5") {
		t.Errorf("key5 is not named: %+v", r)
	}
}
