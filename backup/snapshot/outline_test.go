package snapshot

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	bolt "go.etcd.io/bbolt"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

// TestOutline: a database is spooled on a disk that cannot hold a raw copy, and its proof is that of a copy.
func TestOutline(t *testing.T) {
	slow(t)
	c := filled(t, lab.EtcdOptions{}, 30000)
	m := choose(t, cluster(t, c))
	raw, err := Stream(t.Context(), cluster(t, c), m, SpoolOptions{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	o := SpoolOptions{Dir: smallDisk(t, "90"), Outline: true, Repeated: func(why string) { t.Error(why) }}
	_, err = Stream(t.Context(), cluster(t, c), m, o)
	wantError(t, err, "has 90 MiB free; a database of 39 MiB needs 94 MiB", "spool directory")
	o.Dir = filepath.Join(smallDisk(t, "95"), "spool")
	s, err := Stream(t.Context(), cluster(t, c), m, o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	private(t, s, o.Dir)
	want, err1 := raw.Prove(t.Context())
	got, err2 := s.Prove(t.Context())
	want.Size = s.Size // the member may have committed something else meanwhile
	if err := errors.Join(err1, err2); err != nil || !reflect.DeepEqual(got, want) || got.Keys != 30000 {
		t.Errorf("the outline has %+v, the copy %+v (%v)", got, want, err)
	}
	if st, err := s.raw.Stat(); err != nil || st.Size() > s.Size/16 || s.Path() != "" {
		t.Errorf("an outline of %d bytes for %d, with the path %q (%v)", st.Size(), s.Size, s.Path(), err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	nothingLeft(t, o.Dir)
}

// sendHonestly returns a member that sends db with a trailer, and the number of its streams.
func sendHonestly(t *testing.T, db []byte, trailer [sha256.Size]byte) (Cluster, Member, *atomic.Int32) {
	var streams atomic.Int32
	c, m := startLiar(t, func(send sender) error {
		streams.Add(1)
		return errors.Join(whole(send, db, 32<<10), send(0, trailer[:]))
	})
	return c, m, &streams
}

// TestOutlineRefuses: damage on the way and damage in the member's file are both refused without a second
// stream.
func TestOutlineRefuses(t *testing.T) {
	db := database(t)
	sum := sha256.Sum256(db)
	db[strings.LastIndex(string(db), "\x07_")+1] = '`'
	for want, trailer := range map[string][sha256.Size]byte{
		"hash mismatch": sum, "is not a revision key": sha256.Sum256(db),
	} {
		c, m, streams := sendHonestly(t, db, trailer)
		dir := t.TempDir()
		_, err := Stream(t.Context(), c, m, SpoolOptions{Dir: dir, Outline: true})
		wantError(t, err, want, "another member")
		if streams.Load() != 1 {
			t.Errorf("%s: %d streams", want, streams.Load())
		}
		nothingLeft(t, dir)
	}
}

// withHugePage returns a db file whose first record is too long for an outline. If that is removed again, its
// page is free.
func withHugePage(t *testing.T, removed bool) []byte {
	path := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(path, database(t), 0o600); err != nil {
		t.Fatal(err)
	}
	huge := revision.Record{Revision: 2}.AppendKey(nil)
	err := dbfile.Update(path, func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte("key"))
		err := b.Put(huge, revision.AppendTombstone(nil, make([]byte, 17<<20)))
		for rev := range revision.Revision(20) { // so that the last record is on another page
			err = errors.Join(err, b.Put(revision.Record{Revision: 10 + rev}.AppendKey(nil), nil))
		}
		return err
	})
	if err == nil && removed {
		err = dbfile.Update(path, func(tx *bolt.Tx) error { return tx.Bucket([]byte("key")).Delete(huge) })
	}
	db, failed := os.ReadFile(path)
	if err = errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	return db
}

// TestOutlineUndecided: a page that is too long for an outline leads to a second stream, unless it is free.
func TestOutlineUndecided(t *testing.T) {
	for _, free := range []bool{false, true} {
		db := withHugePage(t, free)
		c, m, streams := sendHonestly(t, db, sha256.Sum256(db))
		why := ""
		o := SpoolOptions{Dir: t.TempDir(), Outline: true, Repeated: func(s string) { why = s }}
		s, err := Stream(t.Context(), c, m, o)
		if err != nil {
			t.Fatal(err)
		}
		if info, err := s.Prove(t.Context()); err != nil || info.Revision != 29 {
			t.Errorf("got %+v, %v", info, err)
		}
		if n := streams.Load(); free && (n != 1 || why != "" || s.index.Skipped == 0) ||
			!free && (n != 2 || !strings.Contains(why, "overflow pages")) {
			t.Errorf("free %t: %d streams, repeated because %q", free, n, why)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		nothingLeft(t, o.Dir)
	}
}
