package standby_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

func remove(path string) { os.RemoveAll(path) }

func (r *rig) file(name string) string { return filepath.Join(r.Dir, name) }

// TestEqualsTheStore compares points before, at and after the standby's revision with a restore from the
// store, through a compaction and a new snapshot.
func TestEqualsTheStore(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if s := r.update(); s.Revision != r.first.Database.Revision || s.ProvenRevision != s.Revision {
		t.Errorf("with a snapshot alone: %+v", s)
	}
	for range 3 {
		head := r.write(60)
		if s := r.update(); s.Revision != head {
			t.Fatalf("%+v, want revision %d", s, head)
		}
		if use := r.wantEqual(point.Point{}); use.Revision != head || use.Segments != 0 {
			t.Errorf("the newest point: %+v", use)
		}
		must(r.cli.Compact(t.Context(), int64(head-5), clientv3.WithCompactPhysical()))
		r.write(30)
		if use := r.wantEqual(point.Point{Revision: head + 7}); use.Revision != head || use.Segments == 0 {
			t.Errorf("a later point: %+v", use)
		}
		r.wantEqual(point.Point{Revision: head - 7})
		proven := r.prove()
		r.wantEqual(point.Point{})
		if s := r.update(); s.ProvenRevision != proven || s.Divergence != nil || s.Proven.IsZero() {
			t.Errorf("%+v, want a proof of revision %d", s, proven)
		}
	}
	r.wantEqual(point.Point{ID: r.first.ID})
	r.wantEqual(point.Point{ID: r.first.ID, Revision: r.first.Database.Revision - 9})

	second := r.snapshot()
	if err := standby.Check(r.Dir, second); err == nil {
		t.Error("the standby stands in for a snapshot that it does not hold")
	}
	r.write(10)
	r.update()
	r.wantEqual(point.Point{})
	if err := standby.Check(r.Dir, r.first); err == nil || len(must(os.ReadDir(r.Dir))) != 3 {
		t.Errorf("the first snapshot is still there: %v", err)
	}
}

// TestRecovers checks that an update continues after each kind of loss, and what a reader does meanwhile.
func TestRecovers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	marker := strings.Repeat("marker", 20)
	must(r.cli.Put(t.Context(), "marked", marker))
	r.write(20)
	r.update()
	db, state := r.file("standby.db"), r.file("state.json")

	old := must(os.ReadFile(state))
	r.write(20)
	r.update()
	os.WriteFile(state, old, 0o600) // a crash between the database and the state
	r.wantEqual(point.Point{})

	for name, lose := range map[string]func(){
		"no database": func() { remove(db) },
		"truncated":   func() { os.Truncate(db, 20000) },
		"bad state":   func() { os.WriteFile(state, []byte("{"), 0o600) },
		"bit rot": func() {
			rotten := bytes.ReplaceAll(must(os.ReadFile(db)), []byte(marker), []byte(strings.ToUpper(marker)))
			os.WriteFile(db, rotten, 0o600)
		},
	} {
		lose()
		r.wantRefused(name)
		r.write(5)
		proven := r.prove()
		if s := r.update(); s.ProvenRevision != proven || s.Divergence != nil {
			t.Errorf("%s: %+v", name, s)
		}
		r.wantEqual(point.Point{})
	}

	// A segment that is damaged at its end fails the update after its records were read.
	before, head := r.update(), r.write(20)
	segs := r.locate(point.Point{}).Segments
	last := filepath.Join(r.storeDir, "main", segs[len(segs)-1].Key)
	good := must(os.ReadFile(last))
	os.WriteFile(last, good[:len(good)-1], 0o600)
	if s, _ := standby.Update(t.Context(), r.Options); s.Revision == head || s.Revision < before.Revision {
		t.Errorf("with a damaged segment: %+v", s)
	}
	os.WriteFile(last, good, 0o600)
	if s := r.update(); s.Revision != head || s.Problem != "" {
		t.Errorf("after the repair: %+v", s)
	}
	r.wantEqual(point.Point{})
}

func (r *rig) wantRefused(why string) {
	r.t.Helper()
	o := point.MaterialiseOptions{Path: filepath.Join(r.t.TempDir(), "db"), TailOnly: true}
	_, _, err := standby.Materialise(r.t.Context(), r.Dir, r.locate(point.Point{}), o)
	if _, left := os.Stat(o.Path); err == nil || !errors.Is(left, fs.ErrNotExist) {
		r.t.Errorf("%s: Materialise returns %v, and leaves %v", why, err, left)
	} else if strings.Contains(err.Error(), "/proc/") {
		r.t.Errorf("%s: internal path in %v", why, err)
	}
}

// addSegment stores a segment with one new key and other records.
func (r *rig) addSegment(rev object.Revision, others ...changelog.Record) object.Segment {
	var obj bytes.Buffer
	w := must(changelog.NewSealWriter(&obj, r.create.Spool.Recipients))
	seg := must(changelog.OpenSegment(r.t.Context(), r.Repo, must(r.Repo.Catalog(r.t.Context())).Segments[0],
		r.Identities))
	defer seg.Close()
	h := seg.Header()
	h.First, h.Last, h.Events = rev, rev, 1
	enc := must(changelog.NewEncoder(w, h))
	err := enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: revision.Record{
		Revision: rev, Value: changestest.Marshal(revision.KeyValue{
			Key: fmt.Append(nil, "added", rev), CreateRevision: int64(rev), ModRevision: int64(rev), Version: 1,
		}),
	}})
	for _, rec := range others {
		err = errors.Join(err, enc.Add(&rec))
	}
	s := object.Segment{
		Timeline: h.Timeline, First: rev, Last: rev, ID: object.NewSnapshotID(time.Now()), Encrypted: true,
	}
	s.Key = object.SegmentKey(s.Timeline, rev, rev, s.ID, true)
	err = errors.Join(err, enc.Close(), w.Close())
	src := repotest.Source(obj.Bytes())
	if err := errors.Join(err, r.Repo.PutSegment(r.t.Context(), s, src)); err != nil {
		r.t.Fatal(err)
	}
	return s
}

// TestUnusualLogs checks leases that were seen after their segment's end, a segment that is removed, and a
// divergence.
func TestUnusualLogs(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	head := r.write(20)
	r.rec.Stop()
	leases := func(at object.Revision, complete bool, id int64) changelog.Record {
		return changelog.Record{Kind: changelog.KindLeases, Leases: changelog.Leases{
			Revision: at, Time: time.Now(), Complete: complete,
			Leases: []changelog.Lease{{ID: id, Granted: 77}},
		}}
	}
	r.addSegment(head+1, leases(head+2, true, 1), leases(head+1, false, 2))
	r.update()
	r.wantEqual(point.Point{})
	replaced := r.addSegment(head + 2)
	r.wantEqual(point.Point{})
	r.update()
	r.wantEqual(point.Point{})

	remove(filepath.Join(r.storeDir, "main", replaced.Key))
	r.addSegment(head+2, leases(head+2, true, 3))
	if use := r.wantEqual(point.Point{}); use.Revision != r.first.Database.Revision {
		t.Errorf("records of a removed segment were used: %+v", use)
	}
	r.update()
	if use := r.wantEqual(point.Point{}); use.Segments != 0 {
		t.Errorf("after the update: %+v", use)
	}

	r.addSegment(head+3, changelog.Record{Kind: changelog.KindProof, Proof: changelog.Proof{
		Revision: head + 3, Hash: 0xbadc0ffe, MemberID: 0xabc, Time: time.Now(),
	}})
	r.update()
	d := must(standby.ReadStatus(r.Dir)).Divergence
	if d == nil || r.update().Divergence == nil ||
		!strings.Contains(d.String(), fmt.Sprintf("is %08x, but member abc reported badc0ffe", d.Hash)) {
		t.Fatalf("divergence: %v", d)
	}
	r.wantRefused("diverged")
	for range 4 {
		must(r.cli.Put(t.Context(), "after", "a gap"))
	}
	m := r.snapshot()
	if s := r.update(); s.Divergence != nil || s.Revision != m.Database.Revision {
		t.Errorf("after a new snapshot: %+v", s)
	}
}

// TestHostileDirectory checks what the directory's owner can put in the way of a reader.
func TestHostileDirectory(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.update()
	db, aside := r.file("standby.db"), r.file("aside")
	if mode := must(os.Stat(r.Dir)).Mode().Perm(); mode != 0o700 {
		t.Errorf("mode %o", mode)
	}
	os.Rename(db, aside)
	os.Symlink(aside, db)
	r.wantRefused("a link")
	remove(db)
	syscall.Mkfifo(db, 0o600)
	r.wantRefused("a FIFO")
	os.Rename(aside, db)
	os.Chmod(r.Dir, 0o770)
	r.wantRefused("a directory of the group")
	os.Chmod(r.Dir, 0o700)
	if os.Geteuid() == 0 {
		os.Chown(r.Dir, 1234, 1234)
		r.wantRefused("a file of root")
		os.Chown(db, 1234, 1234)
	}
	r.wantEqual(point.Point{})
	os.WriteFile(r.file("state.json"), []byte(`{"format":1,"status":{"problem":"a\u001b[2J"}}`), 0o600)
	if s := must(standby.ReadStatus(r.Dir)); s.Problem != "a [2J" {
		t.Errorf("problem %q", s.Problem)
	}
}

// TestRefuseDataDir checks directories with etcd's files, and empty ones that an etcd is configured for.
func TestRefuseDataDir(t *testing.T) {
	top := t.TempDir()
	os.MkdirAll(top+"/used/member/snap", 0o700)
	os.Symlink("used", top+"/link")
	for dir, refused := range map[string]bool{
		"used": true, "used/a/b": true, "link/a": true, "empty": true, "empty/a": true, "empty2": false,
	} {
		err := standby.RefuseDataDir(top+"/"+dir, top+"/empty")
		if (fail.ExitCode(err) == fail.Unsafe) != refused {
			t.Errorf("%s: %v", dir, err)
		}
	}
	if _, err := standby.Update(t.Context(), standby.Options{Dir: top + "/used/a"}); err == nil {
		t.Error("Update accepts a data directory")
	}
}

// TestReflink checks on XFS that the copy shares the standby's blocks, and leaves it unchanged.
func TestReflink(t *testing.T) {
	t.Parallel()
	mount := mountNew(t, "mkfs.xfs")
	r := newRig(t)
	r.Dir = filepath.Join(mount, "standby")
	r.write(20)
	r.update()
	before := must(os.ReadFile(r.file("standby.db")))
	r.write(20)
	if use := r.wantEqual(point.Point{}); !use.Reflink || r.wantEqual(point.Point{}).Unread == nil {
		t.Errorf("on XFS: %+v", use)
	}
	r.move = true // which prefers the reflink
	r.wantEqual(point.Point{})
	if !bytes.Equal(before, must(os.ReadFile(r.file("standby.db")))) {
		t.Error("the restore has changed the standby")
	}
}

// TestTrust checks that an update uses no backup that a restore would refuse.
func TestTrust(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	strict := r.Options
	st := must(store.Open(t.Context(), store.Config{URL: "file://" + r.storeDir}))
	strict.Repo = must(repo.Open(t.Context(), st, "main")).Trusting(
		repotest.NewHost(t, "here").Policy(repotest.NewHost(t, "m1")))
	s, err := standby.Update(t.Context(), strict)
	if !errors.Is(err, trust.ErrUntrusted) || s.Revision != 0 ||
		must(standby.ReadStatus(r.Dir)).Problem == "" {
		t.Errorf("with an unsigned backup: %+v, %v", s, err)
	}
}

// TestNewTimeline checks that the standby follows another cluster that was adopted, at a lower revision.
func TestNewTimeline(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.update()
	r.rec.Stop()
	r.create.Adopt = true
	r.create.Cluster.Endpoints = lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}).Endpoints()
	m := r.snapshot()
	if s := r.update(); s.Revision != 1 || s.ProvenRevision != 1 || m.Timeline == r.first.Timeline {
		t.Errorf("on timeline %s: %+v", m.Timeline, s)
	}
	r.wantEqual(point.Point{})
}
