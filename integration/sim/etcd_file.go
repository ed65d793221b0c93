package sim

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/lives"
)

// snapshot returns the database file, and its SHA-256.
func (e *etcd) snapshot() ([]byte, [sha256.Size]byte) {
	path := filepath.Join(e.w.Dir, "etcd.db")
	e.writeFile(path)
	data := must(os.ReadFile(path))
	check(os.Remove(path))
	return data, sha256.Sum256(data)
}

func (e *etcd) writeFile(path string) {
	db := must(bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true}))
	check(db.Update(func(tx *bolt.Tx) error {
		bucket := func(name string) *bolt.Bucket { return must(tx.CreateBucket([]byte(name))) }
		keys, meta, leases, users := bucket("key"), bucket("meta"), bucket("lease"), bucket("authUsers")
		for _, r := range e.recordsAt(e.newest(), e.compact) {
			check(keys.Put(r.AppendKey(nil), r.Value))
		}
		if e.compact > 0 {
			at := revision.Record{Revision: e.compact}.AppendKey(nil)
			check(meta.Put([]byte("scheduledCompactRev"), at))
			check(meta.Put([]byte("finishedCompactRev"), at))
		}
		for id := range e.leases {
			lease := must(proto.Marshal(&leasepb.Lease{ID: id, TTL: lives.LeaseSeconds}))
			check(leases.Put(binary.BigEndian.AppendUint64(nil, uint64(id)), lease))
		}
		for name := range e.users {
			check(users.Put([]byte(name), nil))
		}
		member := fmt.Appendf(nil, `{"id":%d,"name":"m1","peerURLs":[%q]}`, e.memberID, clientURL)
		check(bucket("members").Put(fmt.Appendf(nil, "%x", e.memberID), member))
		return bucket("auth").Put([]byte("authRevision"), binary.BigEndian.AppendUint64(nil, e.authRevision))
	}))
	check(db.Close())
}

// readFile returns what etcd has after a start on a database file.
func readFile(path string) content {
	c, db := newContent(), must(bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true}))
	check(db.View(func(tx *bolt.Tx) error {
		for name, value := range lives.Entries(tx, "key") {
			r, kv := must(revision.ParseRecord(name, value)), new(mvccpb.KeyValue)
			check(proto.Unmarshal(value, kv))
			if r.Tombstone {
				c.deleteKey(r.Revision, string(kv.Key))
			} else {
				c.apply(r.Revision, &mvccpb.Event{Kv: kv})
			}
		}
		if at := tx.Bucket([]byte("meta")).Get([]byte("scheduledCompactRev")); at != nil {
			c.compact = must(revision.ParseRecord(at, nil)).Revision
		}
		for id := range lives.Entries(tx, "lease") {
			c.leases[int64(binary.BigEndian.Uint64(id))] = true
		}
		for name := range lives.Entries(tx, "authUsers") {
			c.users[string(name)] = true
		}
		c.authRevision = binary.BigEndian.Uint64(tx.Bucket([]byte("auth")).Get([]byte("authRevision")))
		return nil
	}))
	check(db.Close())
	return c
}
