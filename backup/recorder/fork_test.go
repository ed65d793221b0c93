package recorder

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
)

// A master has a recorder that knows only its own member, and its own connection to the store.
type master struct {
	*running
	o   Options
	cli *clientv3.Client
	// down cuts it off from the store, and noSegments only keeps its segments out.
	down, noSegments atomic.Bool
	// blind is the role that cannot read backups.
	blind atomic.Bool
}

func (r *rig) master(i int) *master {
	r.t.Helper()
	m := &master{o: r.options(), cli: r.c.ClientOf(r.t, i)}
	st, err := store.Open(r.t.Context(), store.Config{URL: "file://" + r.dir})
	if err != nil {
		r.t.Fatal(err)
	}
	wrapped := storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
		switch isData := strings.Contains(key, ".zst"); {
		case m.down.Load(), m.noSegments.Load() && op == "put" && isData:
			return storetest.DeadError(op, key)
		case m.blind.Load() && op == "get" && isData:
			return &store.Error{Op: op, Key: key, Kind: store.Denied}
		}
		return nil
	}})
	if m.o.Repo, err = repotest.TrustingAnybody(repo.Open(r.t.Context(), wrapped, "test")); err != nil {
		r.t.Fatal(err)
	}
	m.o.Host, m.o.Cluster.Endpoints, m.o.Cluster.Local = fmt.Sprint("m", i), r.c.Endpoints()[i:i+1], true
	m.o.Cluster.Timeout = time.Second
	return m
}

// A state is a revision with etcd's own hash of it.
type state struct {
	revision object.Revision
	hash     uint32
}

// write makes n revisions on a master's member.
func (m *master) write(t *testing.T, n int) state {
	t.Helper()
	for i := range n {
		if _, err := m.cli.Put(t.Context(), fmt.Sprint(m.o.Host, i), time.Now().String()); err != nil {
			t.Fatal(err)
		}
	}
	resp, err := m.cli.HashKV(t.Context(), m.o.Cluster.Endpoints[0], 0)
	if err != nil {
		t.Fatal(err)
	}
	return state{object.Revision(resp.Header.Revision), resp.Hash}
}

// waitSpooled waits until a segment with a revision waits for the store.
func (m *master) waitSpooled(rev object.Revision) {
	m.t.Helper()
	lab.Eventually(m.t, 30*time.Second, "the revision is spooled", func() error {
		if s := m.Status(); lastOf(m.queue.segmentsOf(s.Timeline)) < rev {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

func (m *master) waitUploaded() {
	m.t.Helper()
	lab.Eventually(m.t, 60*time.Second, m.o.Host+" has uploaded its spool", func() error {
		if s := m.Status(); s.Waiting > 0 {
			return errors.New(s.UploadProblem)
		}
		return nil
	})
}

// backedUp starts a master's recorder, and stores a snapshot with some changes after it.
func (r *rig) backedUp(m *master) {
	r.t.Helper()
	m.running = r.start(m.o)
	m.has(SignalFirst)
	m.waitStored(int64(m.write(r.t, 3).revision))
	_, err := backup.Create(r.t.Context(), backup.CreateOptions{
		Repo: r.repo, Cluster: m.o.Cluster, Host: m.o.Host,
		Spool: snapshot.SpoolOptions{Dir: r.t.TempDir(), Recipients: m.o.Recipients},
	})
	if err != nil {
		r.t.Fatal(err)
	}
	m.waitStored(int64(m.write(r.t, 3).revision))
}

// mustRestore fails the test unless nothing is damaged, and each of the timelines ends in one of the states.
func (r *rig) mustRestore(want ...state) {
	r.t.Helper()
	ctx := r.t.Context()
	report, err := verify.Run(ctx, verify.Options{
		Repo: r.repo, All: true, Identities: r.ids, Scratch: r.t.TempDir(), Host: "test",
	})
	if err != nil || len(report.Problems()) > 0 {
		r.t.Fatalf("verification: %v (%v)", report.Problems(), err)
	}
	listing, err := backup.List(ctx, backup.ListOptions{Repo: r.repo})
	if err != nil {
		r.t.Fatal(err)
	}
	var got []state
	for _, w := range listing.AnyMoment.Windows {
		l, err := point.Locate(ctx, r.repo, point.Point{Timeline: w.Timeline},
			point.Options{Identities: r.ids})
		if err != nil {
			r.t.Fatal(err)
		}
		end, path := state{revision: l.Revision}, filepath.Join(r.t.TempDir(), "db")
		if _, err = l.Materialise(ctx, point.MaterialiseOptions{Path: path}); err == nil {
			err = dbfile.Read(path, func(f *dbfile.File) (err error) {
				end.hash, err = f.HashKV(ctx, l.Revision, 0)
				return err
			})
		}
		if err != nil {
			r.t.Fatalf("restore timeline %s: %v", w.Timeline, err)
		}
		got = append(got, end)
	}
	isMissing := func(s state) bool { return !slices.Contains(got, s) }
	if len(got) != len(want) || slices.ContainsFunc(want, isMissing) {
		r.t.Fatalf("the timelines end in %v, want %v", got, want)
	}
}

// force makes a member a cluster of its own, which the others cannot reach.
func (r *rig) force(i int) {
	r.t.Helper()
	r.c.Stop(i)
	r.c.RestartWith(r.t, i, "--force-new-cluster", "--listen-peer-urls", "http://"+lab.FreeAddr(r.t))
	r.c.WaitHealthy(r.t)
}

// split returns the masters of a cluster and of a member that was forced out of it, after both have written.
// Each has spooled its side, since the store has accepted none of their segments.
func (r *rig) split() (old, forced *master, ends []state) {
	r.t.Helper()
	old, forced = r.master(0), r.master(2)
	r.backedUp(old)
	old.down.Store(true)
	forced.noSegments.Store(true)
	forced.running = r.start(forced.o)
	forced.waitSpooled(old.write(r.t, 5).revision)
	forced.down.Store(true)
	r.force(2)
	ends = []state{old.write(r.t, 7), forced.write(r.t, 12)}
	old.waitSpooled(ends[0].revision)
	forced.waitSpooled(ends[1].revision)
	forced.noSegments.Store(false)
	return old, forced, ends
}

// TestTwoHistoriesInSpools: whichever side's spool reaches the store first, each side can be restored.
func TestTwoHistoriesInSpools(t *testing.T) {
	inTurn := func(masters ...*master) {
		for _, m := range masters {
			m.down.Store(false)
			m.waitUploaded()
		}
	}
	for name, upload := range map[string]func(r *rig, old, forced *master){
		"old cluster first":   func(_ *rig, old, forced *master) { inTurn(old, forced) },
		"forced member first": func(_ *rig, old, forced *master) { inTurn(forced, old) },
		"at the same moment": func(r *rig, old, forced *master) {
			for _, m := range []*master{old, forced} {
				_ = m.stop()
			}
			for _, m := range []*master{old, forced} { // a new process has no pause between its attempts
				m.down.Store(false)
				m.running = r.start(m.o)
			}
			inTurn(old, forced)
		},
		"restarted without the store": func(r *rig, old, forced *master) {
			_ = forced.stop()
			forced.running = r.start(forced.o)
			forced.waitState(Recording)
			inTurn(old, forced)
		},
		"the old cluster has died": func(r *rig, old, forced *master) {
			r.c.Kill(0)
			r.c.Kill(1)
			inTurn(forced, old)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if lab.System(t); name != "at the same moment" {
				lab.Soak(t)
			}
			r := newRig(t, lab.EtcdOptions{Members: 3})
			old, forced, ends := r.split()
			upload(r, old, forced)
			r.mustRestore(ends...)
		})
	}
}

// TestSpoolAheadOfForcedMember: a spool does not extend a timeline that goes on in a member that was behind,
// although that member has written nothing yet.
func TestSpoolAheadOfForcedMember(t *testing.T) {
	lab.Soak(t)
	r := newRig(t, lab.EtcdOptions{Members: 3})
	old, forced := r.master(0), r.master(2)
	r.backedUp(old)
	old.down.Store(true)
	r.force(2)
	lost := old.write(t, 7)
	old.waitSpooled(lost.revision)
	r.c.Kill(0)
	r.c.Kill(1)
	forced.running = r.start(forced.o)
	forced.waitStored(int64(forced.write(t, 0).revision))
	old.down.Store(false)
	old.waitUploaded()
	end := forced.write(t, 3)
	forced.waitStored(int64(end.revision))
	r.mustRestore(lost, end)
}

// TestForkOfMasterThatCannotRead: a compaction adds the snapshot that such a master could not copy.
func TestForkOfMasterThatCannotRead(t *testing.T) {
	lab.Soak(t)
	r := newRig(t, lab.EtcdOptions{Members: 3})
	old, forced, ends := r.split()
	forced.blind.Store(true)
	for _, m := range []*master{old, forced} {
		m.down.Store(false)
		m.waitUploaded()
	}
	r.mustRestore(ends[0])
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(c.Segments, func(s object.Segment) bool { return s.Last == ends[1].revision })
	_, err = backup.Compact(t.Context(), backup.CompactOptions{
		Repo: r.repo, Point: point.Point{Timeline: c.Segments[i].Timeline}, Identities: r.ids,
		Recipients: old.o.Recipients, Scratch: t.TempDir(), Host: "test",
	})
	if err != nil {
		t.Fatal(err)
	}
	r.mustRestore(ends...)
}

// TestOneHistoryInSpool: a spool that another recorder has overtaken is no second history.
func TestOneHistoryInSpool(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	late, other := r.master(0), r.master(0)
	r.backedUp(late)
	late.down.Store(true)
	late.waitSpooled(late.write(t, 5).revision)
	_ = late.stop()
	end := late.write(t, 5)
	other.running = r.start(other.o)
	other.waitStored(int64(end.revision))
	late.down.Store(false)
	late.running = r.start(late.o)
	late.waitUploaded()
	r.mustRestore(end)
}
