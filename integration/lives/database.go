package lives

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// revisionSize is the length of a record's name. That of a deletion has one more byte.
const revisionSize = 17

// DatabaseIn returns the path of the database in a data directory.
func DatabaseIn(dataDir string) string { return filepath.Join(dataDir, "member", "snap", "db") }

// ReadDatabase returns the keys, leases and users in a database file of etcd.
func ReadDatabase(path string) (s State, err error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	if err != nil {
		return s, err
	}
	keys := map[string]*mvccpb.KeyValue{}
	err = db.View(func(tx *bolt.Tx) error {
		for name, value := range Entries(tx, "key") {
			kv := new(mvccpb.KeyValue)
			if err := proto.Unmarshal(value, kv); err != nil {
				return err
			}
			keys[string(kv.Key)] = kv
			if len(name) > revisionSize || len(kv.Key) == 0 { // a bump leaves a record without a key
				delete(keys, string(kv.Key))
			}
		}
		for id := range Entries(tx, "lease") {
			s.Leases = append(s.Leases, int64(binary.BigEndian.Uint64(id)))
		}
		for name := range Entries(tx, "authUsers") {
			s.Users = append(s.Users, string(name))
		}
		return nil
	})
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		s.Keys = append(s.Keys, keys[key])
	}
	return s, errors.Join(err, db.Close())
}

// Entries returns copies of the names and values in a bucket, which may be missing.
func Entries(tx *bolt.Tx, bucket string) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		b := tx.Bucket([]byte(bucket))
		if b == nil {
			return
		}
		c := b.Cursor()
		name, value := c.First()
		for name != nil && yield(bytes.Clone(name), bytes.Clone(value)) {
			name, value = c.Next()
		}
	}
}

// keepNewestRecord leaves what etcd finds if the write of the records' root page was lost, and that page was
// the newest leaf before: a sound tree, the same revision, and hardly any key.
func keepNewestRecord(path string) error {
	return updateDatabase(path, func(tx *bolt.Tx) (err error) {
		var names [][]byte
		for name := range Entries(tx, "key") {
			names = append(names, name)
		}
		for _, name := range names[:len(names)-1] {
			err = errors.Join(err, tx.Bucket([]byte("key")).Delete(name))
		}
		return err
	})
}

// oddWrites is by how many entries a diverged member differs.
const oddWrites = 6

func updateDatabase(path string, update func(*bolt.Tx) error) error {
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true})
	if err != nil {
		return err
	}
	return errors.Join(db.Update(update), db.Close())
}

// skipEntries has a database claim entries that it has not applied, as after etcd issue 13766.
func skipEntries(path string) error {
	return updateDatabase(path, func(tx *bolt.Tx) error {
		meta := tx.Bucket([]byte("meta"))
		name := []byte("consistent_index")
		return meta.Put(name, binary.BigEndian.AppendUint64(nil,
			binary.BigEndian.Uint64(meta.Get(name))+oddWrites))
	})
}

// addRecords gives a database writes that no other member has.
func addRecords(path string) error {
	return updateDatabase(path, func(tx *bolt.Tx) (failed error) {
		records := tx.Bucket([]byte("key"))
		last, _ := records.Cursor().Last()
		rev := int64(binary.BigEndian.Uint64(last))
		for range oddWrites {
			rev++
			key := fmt.Appendf(nil, "/odd-%d", rev)
			value, err := proto.Marshal(&mvccpb.KeyValue{
				Key: key, CreateRevision: rev, ModRevision: rev, Version: 1,
			})
			name := append(binary.BigEndian.AppendUint64(nil, uint64(rev)), "_\x00\x00\x00\x00\x00\x00\x00\x00"...)
			failed = errors.Join(failed, err, records.Put(name, value))
		}
		return failed
	})
}
