package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestCutHistoryGrownPast sets etcd back to older data with the same cluster ID while no daemon runs, and
// lets it grow beyond everything that was backed up. The next snapshot must begin a timeline, by the
// recorder's mark as well as by the hash of the last snapshot, and each history must keep its own values.
func TestCutHistoryGrownPast(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	put := func(value string, until int64) {
		t.Helper()
		cli := etcd.Client(t)
		for {
			res, err := cli.Put(t.Context(), "key", value)
			if err != nil {
				t.Fatal(err)
			}
			if res.Header.Revision >= until {
				return
			}
		}
	}
	put("common", 20)
	etcd.Stop(0)
	saved := filepath.Join(t.TempDir(), "saved")
	if err := os.CopyFS(saved, os.DirFS(etcd.DataDir(0))); err != nil {
		t.Fatal(err)
	}
	etcd.Restart(t, 0)
	etcd.WaitHealthy(t)

	_, recorded := directory(t)
	_, plain := directory(t)
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	_, others := directory(t)
	repos := []CreateOptions{
		createOptions(t, recorded, etcd), createOptions(t, plain, etcd), createOptions(t, others, etcd),
	}
	for i := range repos {
		repos[i].Spool.Recipients = []age.Recipient{id.Recipient()}
	}
	put("old", 25)
	first := create(t, repos[1])
	m1, _ := signing(t, "m1")
	m2, _ := signing(t, "m2")
	repos[2].Repo.Trusting(m2)
	create(t, repos[2])
	repos[2].Repo.Trusting(m1) // it does not know m2
	recordUntil(t, repos[0], func() {
		create(t, repos[0])
		put("old", 50)
	}, 50)

	etcd.Stop(0)
	if err := errors.Join(os.RemoveAll(etcd.DataDir(0)),
		os.CopyFS(etcd.DataDir(0), os.DirFS(saved))); err != nil {
		t.Fatal(err)
	}
	etcd.Restart(t, 0)
	etcd.WaitHealthy(t)
	put("new", 70)
	names := []string{"by the recorder's mark", "by the last snapshot's hash", "by that of another master's"}
	for i, name := range names {
		m := create(t, repos[i])
		if m.Timeline.Cluster != first.Timeline.Cluster || m.Timeline.Cut != 2 {
			t.Errorf("%s: stored on timeline %s, want the second one of %s", name, m.Timeline,
				first.Timeline.Cluster)
		}
		if again := create(t, repos[i]); again.Timeline != m.Timeline {
			t.Errorf("%s: the next one is on timeline %s, not %s", name, again.Timeline, m.Timeline)
		}
		repos[i].Repo.TrustingAnybody()
		if got := valueAt(t, repos[i].Repo, id, point.Point{Revision: 60}); got != "new" {
			t.Errorf("%s: revision 60 has %q", name, got)
		}
		if got := valueAt(t, repos[i].Repo, id,
			point.Point{Revision: 25, Timeline: first.Timeline}); got != "old" {
			t.Errorf("%s: revision 25 of the first timeline has %q", name, got)
		}
	}
	if rec, _, err := repos[0].Repo.Marks().Recorded(t.Context(), first.Timeline); err != nil ||
		rec.Ended == "" {
		t.Errorf("the first timeline's mark is %+v, %v; want it ended", rec, err)
	}
}

// TestCreateWhileMarkMoves moves the recorder's mark to another revision during each stream. The snapshot is
// compared with the mark from before the stream: it has the records of that revision alone.
func TestCreateWhileMarkMoves(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	_, st := directory(t)
	o, cli := createOptions(t, st, etcd), etcd.Client(t)
	grow := func() {
		for range 30 {
			if _, err := cli.Put(t.Context(), "key", string(make([]byte, 3000))); err != nil {
				t.Fatal(err)
			}
		}
	}
	var line object.Timeline
	recordUntil(t, o, func() {
		line = create(t, o).Timeline
		grow()
	}, 31)
	grow()
	// The first snapshot is compared with the recorder's own mark, the second with a wrong one.
	for i, check := range []object.Revision{45, 55} {
		move := sync.OnceFunc(func() {
			rec, _, err := o.Repo.Marks().Recorded(t.Context(), line)
			rec.Check, rec.CheckSHA256 = check, object.SHA256{1}
			if err = errors.Join(err, o.Repo.Marks().PutRecorded(t.Context(), rec)); err != nil {
				t.Error(err)
			}
		})
		o.Progress = func(string, int64, int64) { move() }
		if m := create(t, o); int(m.Timeline.Cut) != 1+i {
			t.Errorf("snapshot %d: stored on timeline %s", i, m.Timeline)
		}
	}
}

// TestCreateWhileTimelineBegins lets a recorder end the timeline during the stream, and begin one with other
// changes. The snapshot must not become the base of those.
func TestCreateWhileTimelineBegins(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	_, st := directory(t)
	o, cli := createOptions(t, st, etcd), etcd.Client(t)
	for range 10 {
		if _, err := cli.Put(t.Context(), "key", string(make([]byte, 3000))); err != nil {
			t.Fatal(err)
		}
	}
	ended := coord.Recorded{Timeline: create(t, o).Timeline, Highest: 11, Through: 11, Ended: "it was cut"}
	begun := coord.Recorded{Timeline: ended.Timeline, Highest: 5, Through: 5, Check: 5}
	begun.Timeline.Cut, begun.CheckSHA256 = 2, object.SHA256{1}
	cut := sync.OnceFunc(func() {
		m := o.Repo.Marks()
		if err := errors.Join(m.PutRecorded(t.Context(), ended),
			m.PutRecorded(t.Context(), begun)); err != nil {
			t.Error(err)
		}
	})
	repeated := 0
	o.Progress, o.Spool.Repeated = func(string, int64, int64) { cut() }, func(string) { repeated++ }
	if m := create(t, o); m.Timeline.Cut != 3 || repeated != 1 {
		t.Errorf("stored on timeline %s after %d repetitions, want the third after one", m.Timeline, repeated)
	}
}

func create(t *testing.T, o CreateOptions) *object.Manifest {
	t.Helper()
	m, err := Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// recordUntil runs a recorder during f, until a revision is stored.
func recordUntil(t *testing.T, o CreateOptions, do func(), through object.Revision) {
	t.Helper()
	_, stop := startRecorder(t, o)
	do()
	lab.Eventually(t, time.Minute, "the recorder's mark", func() error {
		c, err := o.Repo.Catalog(t.Context())
		if err != nil || len(c.Recorded) == 0 {
			return fmt.Errorf("no mark: %w", err)
		}
		if mark, _, err := o.Repo.Marks().Recorded(t.Context(), c.Recorded[0]); err != nil ||
			mark.Through < through || mark.Check == 0 {
			return fmt.Errorf("%+v, %w", mark, err)
		}
		return nil
	})
	stop()
}

// startRecorder starts a recorder, which runs until stop is called.
func startRecorder(t *testing.T, o CreateOptions) (rec *recorder.Recorder, stop func()) {
	t.Helper()
	rec, err := recorder.New(recorder.Options{
		Repo: o.Repo, Cluster: o.Cluster, Recipients: o.Spool.Recipients,
		SpoolDir: filepath.Join(t.TempDir(), "spool"), Host: o.Host,
		Flush: 200 * time.Millisecond, Progress: 200 * time.Millisecond, MarkEvery: 200 * time.Millisecond,
		ProofEvery: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- rec.Run(ctx) }()
	lab.Eventually(t, time.Minute, "recording", func() error {
		if s := rec.Status(); s.State != recorder.Recording {
			return fmt.Errorf("%s: %s", s.State, s.Problem)
		}
		return nil
	})
	return rec, func() {
		cancel()
		<-done
	}
}

// valueAt returns the value of "key" at a restore point.
func valueAt(t *testing.T, r *repo.Repo, id age.Identity, p point.Point) (value string) {
	t.Helper()
	ids := []age.Identity{id}
	l, err := point.Locate(t.Context(), r, p, point.Options{Identities: ids})
	if err != nil {
		t.Fatal(err)
	}
	v, err := OpenView(t.Context(), l.Snapshot, ViewOptions{Repo: r, Identities: ids, Scratch: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	for kv, err := range v.Get(t.Context(), l, query.Prefix("key")) {
		if err != nil {
			t.Fatal(err)
		}
		value = string(kv.Value)
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	return value
}
