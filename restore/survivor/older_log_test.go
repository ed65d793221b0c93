package survivor

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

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
	if err != nil || r.Info.Revision != 11 || r.Best().Base != "" {
		t.Errorf("got revision %d and %v; want 11, without %q", r.Info.Revision, err, r.Best().Base)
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
	if err := applyLogOf(t, c.DataDir(0), Options{}); !errors.Is(err, ErrLogUnused) ||
		!strings.Contains(err.Error(), "beyond index") {
		t.Errorf("--from-file does without the last write: %v", err)
	}
}

// TestZeroedLog: etcd takes zeros for the end of its log. They are damage if committed entries follow. A
// database whose pages go further than that must not give way to an older snapshot.
func TestZeroedLog(t *testing.T) {
	t.Parallel()
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", cutPlan{keys: 100, sizes: kubernetesSizes})
	last := s.commits[len(s.commits)-1]
	from, to := len(s.commits[0].log)/pageSize, len(s.commits[len(s.commits)-4].log)/pageSize-2
	for page := from; page < to; page++ {
		cut := commit{db: s.commits[0].db, log: slices.Clone(last.log)}
		clear(cut.log[page*pageSize:][:pageSize])
		s.with(cut)
		d, err := read(t.Context(), checker, "etcd", s.files())
		if err != nil || d.intact() {
			t.Errorf("without page %d of the log: %v, intact", page, err)
		}
	}
	cut := commit{db: slices.Clone(last.db), log: slices.Clone(last.log)}
	clear(cut.db[:2*pageSize])
	clear(cut.log[from*pageSize:][:pageSize])
	o := s.with(cut)
	o.From = append(o.From, Source{Path: s.old})
	r, err := recoverWith(t, o)
	must(t, err)
	wrong := last.acked.differences(contentsOfFile(t, r.File))
	if r.Complete || len(wrong) > 0 {
		t.Errorf("complete: %t; wrong: %q", r.Complete, wrong)
	}
}

// TestSnapshotOfRestore: the file that a cluster was restored from and its log have everything together.
func TestSnapshotOfRestore(t *testing.T) {
	t.Parallel()
	s := newCutSite(t, rand.New(rand.NewPCG(lab.Seed(t), 0)), "3.6", cutPlan{keys: 100, sizes: []int{300}})
	cut := s.last(nil)
	o := s.with(cut)
	o.From = append(o.From, Source{Path: s.seed})
	r, err := recoverWith(t, o)
	must(t, err)
	got, report := contentsOfFile(t, r.File), r.Best().Salvage
	for key, want := range cut.acked {
		_, value, _ := strings.Cut(want, ": ") // the revisions are estimates
		if !strings.HasSuffix(got[key], value) && !slices.Contains(report.Undecided.First, key) {
			t.Errorf("%s is %.60q, not %.60q", key, got[key], want)
		}
	}
	if len(got) != len(cut.acked) || !report.SnapshotUnproven {
		t.Errorf("%d keys, not %d; %+v", len(got), len(cut.acked), report)
	}
}

// TestServedWrongData: etcd has lost a key, and a client has created it again. On the whole data that request
// fails, so the log no longer gives what was acknowledged.
func TestServedWrongData(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	apply(t, c, "a b c")
	c.Stop(0)
	must(t, dbfile.Update(filesOf(c.DataDir(0), "").db, func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("key")).Delete(revision.Record{Revision: 3}.AppendKey(nil))
	}))
	c.Restart(t, 0)
	c.WaitHealthy(t)
	created, err := c.Client(t).Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision("b"), "=", 0)).
		Then(clientv3.OpPut("b", "again")).Commit()
	if err != nil || !created.Succeeded {
		t.Fatal(created, err)
	}
	apply(t, c, "d")
	c.Stop(0)

	o := options(t, c.DataDir(0))
	r, err := recoverWith(t, o)
	if err != nil || r.Complete || r.Missing == "" {
		t.Errorf("with force: %v; complete: %t; the note is %q", err, r.Complete, r.Missing)
	}
	o.Force, o.To = "", o.To+"2"
	_, err = recoverWith(t, o)
	if fail.ExitCode(err) != fail.Wanting {
		t.Errorf("without force: %v", err)
	}
}
