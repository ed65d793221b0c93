package recorder

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// startUnhurried starts a recorder that stores nothing because of its age. It returns the file of its log.
func (r *rig) startUnhurried(tls bool) (*running, string) {
	o, name := r.options(), filepath.Join(r.t.TempDir(), "log")
	file := forge.Must(os.Create(name))
	r.t.Cleanup(func() { _ = file.Close() })
	o.Flush, o.TurnTTL, o.Log = time.Hour, time.Hour, slog.New(slog.NewTextHandler(file, nil))
	if tls {
		o.Cluster.TLS = r.c.TLSConfig(r.t)
	}
	run := r.start(o)
	run.awaitReceived(r.put(3))
	return run, name
}

func (run *running) awaitReceived(rev int64) {
	run.t.Helper()
	lab.Eventually(run.t, time.Minute, "the revision is received", func() error {
		if s := run.Status(); int64(s.Received) < rev || s.State != Recording {
			return fmt.Errorf("%s at %d", s.State, s.Received)
		}
		return nil
	})
}

func (run *running) awaitSegment(rev int64) {
	run.t.Helper()
	lab.Eventually(run.t, 20*time.Second, "the last write is stored", func() error {
		if s := run.Status(); int64(s.Stored) < rev {
			return fmt.Errorf("%d of %d", s.Stored, rev)
		}
		return nil
	})
}

// TestMemberEnds: the last writes are stored at once, and etcd does not have to break the watch off.
func TestMemberEnds(t *testing.T) {
	t.Parallel()
	for _, o := range []lab.EtcdOptions{
		{Version: "3.5", TLS: true}, {Version: "3.6"}, {Version: "3.7", TLS: true},
	} {
		t.Run(o.Version, func(t *testing.T) {
			r := newRig(t, o)
			run, log := r.startUnhurried(o.TLS)
			last := r.put(20)
			r.c.Stop(0)
			run.awaitSegment(last)
			text := string(forge.Must(os.ReadFile(log)))
			if !strings.Contains(text, errShuttingDown.Error()) {
				t.Errorf("the recorder has not left the member:\n%s", text)
			}
			r.c.Restart(t, 0)
			last = r.put(20)
			run.awaitReceived(last)
			r.c.Kill(0)
			run.awaitSegment(last)
		})
	}
}

// TestMembersStopInTurn: in whatever order they stop, the store gets every write that a client has made.
func TestMembersStopInTurn(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{Members: 3})
			run, _ := r.startUnhurried(false)
			ctx, stop := contextWithCancel(t)
			var last int64
			var writer sync.WaitGroup
			writer.Go(func() {
				for ctx.Err() == nil {
					try, cancel := context.WithTimeout(ctx, time.Second)
					if resp, err := r.cli.Put(try, "key", "value"); err == nil {
						last = resp.Header.Revision
					}
					cancel()
				}
			})
			for _, i := range rand.New(rand.NewPCG(seed, 1)).Perm(3) {
				r.c.Stop(i)
			}
			stop()
			writer.Wait()
			run.awaitSegment(last)
		})
	}
}

// TestRestoreIsRolledBack: a recorder has seen the restored cluster, and the old one returns without a break.
func TestRestoreIsRolledBack(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	restored := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, Token: "restored"})
	id := object.ClusterID(forge.Must(restored.Client(t).Get(t.Context(), "key")).Header.ClusterId)
	restored.Stop(0)
	o := r.options()
	o.TurnTTL, o.Cluster.Endpoints = time.Hour, append(r.c.Endpoints(), restored.Endpoints()...)
	run := r.start(o)
	run.has(SignalFirst)
	run.waitStored(r.put(3))
	old := run.timeline()
	forge.Must(backup.Create(t.Context(), backup.CreateOptions{
		Repo: r.repo, Cluster: o.Cluster, Host: o.Host,
		Spool: snapshot.SpoolOptions{Dir: t.TempDir(), Recipients: o.Recipients},
	}))
	awaitCluster := func(want object.ClusterID) {
		lab.Eventually(t, time.Minute, "the recorder follows", func() error {
			if s := run.Status(); s.Timeline.Cluster != want || s.State != Recording {
				return fmt.Errorf("%s on %s: %s", s.State, s.Timeline, s.Problem)
			}
			return nil
		})
	}

	r.c.Stop(0)
	err := r.repo.AddSuccessor(t.Context(), repo.Successor{ClusterID: id, Restored: time.Now()})
	if err = errors.Join(err, timeline.NoteRestore(t.Context(), r.repo, id, 1)); err != nil {
		t.Fatal(err)
	}
	restored.Restart(t, 0)
	awaitCluster(id)
	restored.Stop(0)
	if err := timeline.NoteRollback(t.Context(), r.repo, id); err != nil {
		t.Fatal(err)
	}
	r.c.Restart(t, 0)
	awaitCluster(old.Cluster)
	run.waitStored(r.put(3))
	history := forge.Must(timeline.ReadHistory(t.Context(), r.repo, forge.Must(r.repo.Catalog(t.Context()))))
	if open := history.Open(); len(open) > 0 || run.timeline() != old {
		t.Errorf("timeline %s, want %s; breaks: %+v", run.timeline(), old, open)
	}
}
