package survivor

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// A cutSite is the only member of a cluster, which was written as Kubernetes does, and then killed.
type cutSite struct {
	t        *testing.T
	rng      *rand.Rand
	c        *lab.Cluster
	cli      *clientv3.Client
	version  string
	modified map[string]int64
	revision int64
	hash     uint32
	old      string   // a snapshot from half way
	commits  [][]byte // the database after each of its last commits
}

func newCutSite(t *testing.T, rng *rand.Rand, version string) *cutSite {
	c := lab.StartEtcd(t, lab.EtcdOptions{
		Version: version, UnsafeNoFsync: true,
		ExtraArgs: []string{"--snapshot-count=100", "--backend-batch-interval=10ms"},
	})
	s := &cutSite{
		t: t, rng: rng, c: c, cli: c.Client(t), version: version, modified: map[string]int64{},
		old: filepath.Join(t.TempDir(), "old.db"),
	}
	s.write(200)
	saveSnapshot(t, c, s.old)
	s.write(200)
	_, err := s.cli.Compact(t.Context(), s.revision-20, clientv3.WithCompactPhysical())
	must(t, err)
	for range 8 {
		s.write(1)
		s.commits = append(s.commits, s.awaitCommit())
	}
	s.hash = c.HashKV(t, 0, 0).Hash
	c.Kill(0)
	return s
}

// write makes n revisions. Some further requests have an outdated condition, and fail.
func (s *cutSite) write(n int) {
	for goal := max(s.revision, 1) + int64(n); s.revision < goal; {
		key := fmt.Sprint("/registry/pods/", s.rng.IntN(150))
		op := clientv3.OpPut(key, strings.Repeat(fmt.Sprintf("%016x", s.rng.Uint64()), 10+s.rng.IntN(150)))
		if s.modified[key] > 0 && s.rng.IntN(6) == 0 {
			op = clientv3.OpDelete(key)
		}
		known := s.modified[key] - int64(s.rng.IntN(10)/9)
		r, err := s.cli.Txn(s.t.Context()).If(clientv3.Compare(clientv3.ModRevision(key), "=", known)).Then(op).Commit()
		must(s.t, err)
		s.revision = r.Header.Revision
		switch {
		case !r.Succeeded:
		case op.IsDelete():
			delete(s.modified, key)
		default:
			s.modified[key] = s.revision
		}
	}
}

func (s *cutSite) awaitCommit() (image []byte) {
	scratch := filepath.Join(s.t.TempDir(), "db")
	lab.Eventually(s.t, time.Minute, "etcd has committed", func() (err error) {
		image, err = os.ReadFile(filesOf(s.c.DataDir(0), "").db)
		must(s.t, err)
		must(s.t, os.WriteFile(scratch, image, 0o600))
		return dbfile.Read(scratch, func(f *dbfile.File) error {
			newest, _, err := f.Revisions()
			if err == nil && int64(newest) != s.revision {
				err = fmt.Errorf("it has revision %d", newest)
			}
			return err
		})
	})
	return image
}

// cut gives random pages what they had in one of the last commits. It returns the options for that directory.
func (s *cutSite) cut() Options {
	const page = 4096
	last := len(s.commits) - 1
	db, depth := slices.Clone(s.commits[last]), 1+s.rng.IntN(last)
	for bytes.Equal(db, s.commits[last]) {
		for at := 2 * page; at < len(db); at += page {
			earlier := s.commits[last-1-s.rng.IntN(depth)]
			if at < len(earlier) && s.rng.IntN(5) == 0 {
				copy(db[at:at+page], earlier[at:])
			}
		}
	}
	return s.with(db)
}

func (s *cutSite) with(db []byte) Options {
	must(s.t, os.WriteFile(filesOf(s.c.DataDir(0), "").db, db, 0o600))
	o := options(s.t, s.c.DataDir(0))
	o.Programs = []string{lab.Tool(s.t, "etcd-"+s.version)}
	return o
}

func (s *cutSite) wantExact(what string, o Options) Result {
	s.t.Helper()
	r, err := recoverWith(s.t, o)
	if err != nil || int64(r.Info.Revision) != s.revision || r.Info.HashKV != s.hash {
		s.t.Errorf("etcd %s, %s: got revision %d with the hash %08x, and %v; want %d with %08x",
			s.version, what, r.Info.Revision, r.Info.HashKV, err, s.revision, s.hash)
	}
	return r
}

// TestLostPages: a directory that is called intact has all that was acknowledged. Any other is used only by
// force.
func TestLostPages(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	cuts := 30
	if lab.Soaking() {
		cuts = 300
	}
	for _, version := range lab.SoakVersions() {
		s := newCutSite(t, rng, version)
		states, exact := map[string]int{}, map[dbfileKey]bool{}
		for i := range cuts {
			o := s.cut()
			o.Force = ""
			c, err := Examine(t.Context(), o)
			d := c.Best()
			states[d.state()]++
			if !d.intact() && fail.ExitCode(err) != fail.Wanting {
				t.Errorf("etcd %s, cut %d: it is %s, and is not refused: %v", version, i, d.state(), err)
			}
			key := dbfileKey{d.Applied, d.Info.HashKV}
			if d.intact() && !exact[key] {
				o.Force, exact[key] = "a test", true
				s.wantExact(fmt.Sprint("cut ", i), o)
			}
		}
		t.Logf("etcd %s: %v", version, states)
		r := s.wantExact("unharmed", s.with(s.commits[len(s.commits)-1]))
		if !r.Complete {
			t.Errorf("etcd %s: a sound directory is %+v", version, r.Best())
		}
	}
}

// dbfileKey tells databases apart, so that each is replayed once.
type dbfileKey struct {
	applied Position
	hash    uint32
}

// TestOlderSnapshot: the log of a directory without a usable database leads from a snapshot to the last
// write.
func TestOlderSnapshot(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for _, version := range lab.SoakVersions() {
		s := newCutSite(t, rng, version)
		o := s.with(make([]byte, 1<<16))
		o.Force, o.From = "", append(o.From, Source{Path: s.old})
		r := s.wantExact("with an older snapshot", o)
		if !r.Complete || r.Best().Base != s.old {
			t.Errorf("etcd %s: got %+v", version, r.Best())
		}

		// It has the same name, and similar indexes and terms.
		other := newCutSite(t, rng, version)
		o.From[1].Path = other.old
		c, _ := Examine(t.Context(), o)
		if c.Complete || c.Best().Base != "" || len(c.Ranked[1].Unused) != 1 {
			t.Errorf("etcd %s: the snapshot of another history gives %+v", version, c.Best())
		}
		must(t, c.Close())
	}
}

// TestOlderSnapshotAndShortLog: a database that goes further than its log must not give way to a snapshot.
func TestOlderSnapshotAndShortLog(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	keys, old := numbered(15), filepath.Join(t.TempDir(), "old.db")
	apply(t, c, strings.Join(keys[:5], " "))
	saveSnapshot(t, c, old)
	apply(t, c, strings.Join(keys[5:10], " "))
	segment := filepath.Join(filesOf(c.DataDir(0), "").wal, "0000000000000000-0000000000000000.wal")
	short, err := os.ReadFile(segment)
	must(t, err)
	apply(t, c, strings.Join(keys[10:], " "))
	c.Stop(0)
	must(t, os.WriteFile(segment, short, 0o600))

	o := options(t, c.DataDir(0))
	o.From = append(o.From, Source{Path: old})
	r, err := recoverWith(t, o)
	must(t, err)
	lost := missing(t, r.File, keys)
	if len(lost) > 0 || r.Complete {
		t.Errorf("lost %q; complete: %t", lost, r.Complete)
	}
}

// TestExportedRevision: an export has the keys of its revision, but the index of its snapshot. The log would
// be applied to it twice.
func TestExportedRevision(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	cli, export := c.Client(t), filepath.Join(t.TempDir(), "export.db")
	var index uint64
	for i, key := range numbered(10) {
		_, err := cli.Put(t.Context(), key, "v")
		must(t, err)
		if i == 4 {
			status, err := cli.Status(t.Context(), c.Endpoint(0))
			must(t, err)
			index = status.RaftIndex
		}
	}
	image := saveSnapshot(t, c, export)
	c.Stop(0)
	must(t, os.WriteFile(filesOf(c.DataDir(0), "").db, make([]byte, 1<<16), 0o600))
	must(t, os.WriteFile(export, image[:len(image)-32], 0o600))
	db, err := bolt.Open(export, 0o600, nil)
	must(t, err)
	must(t, db.Update(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("meta")).Put([]byte("consistent_index"), binary.BigEndian.AppendUint64(nil, index))
	}))
	must(t, db.Close())

	o := options(t, c.DataDir(0))
	o.From, o.SkipHashCheck = append(o.From, Source{Path: export}), true
	r, err := recoverWith(t, o)
	if err != nil || r.Info.Revision != 11 || r.Complete {
		t.Errorf("got revision %d and %v; complete: %t; want the export alone", r.Info.Revision, err, r.Complete)
	}
}

// TestDamagedLog: the entries before a damaged one are used, and the loss is named.
func TestDamagedLog(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	keys, f := numbered(30), filesOf(c.DataDir(0), "")
	apply(t, c, strings.Join(keys[:5], " "))
	old := saveSnapshot(t, c, filepath.Join(t.TempDir(), "db"))
	apply(t, c, strings.Join(keys[5:], " ")+" the-last-key")
	c.Stop(0)
	must(t, os.WriteFile(f.db, old[:len(old)-32], 0o600))
	segment := filepath.Join(f.wal, "0000000000000000-0000000000000000.wal")
	log, err := os.ReadFile(segment)
	must(t, err)
	must(t, os.WriteFile(segment, bytes.ReplaceAll(log, []byte("the-last-key"), []byte("another-key!")), 0o600))

	r, err := recoverFrom(t, c.DataDir(0))
	must(t, err)
	lost := missing(t, r.File, keys)
	if len(lost) > 0 || r.Complete || !strings.Contains(r.Missing, "Later writes are missing") {
		t.Errorf("lost %q; complete: %t; the note is %q", lost, r.Complete, r.Missing)
	}
}
