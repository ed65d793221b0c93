package daemon

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/meter"
	"etcd-steward/integration/repotest"
)

// TestStoreCost counts the requests of the real S3 client, with 2,160 segments after the newest of 40
// snapshots. Only the latency takes time, so the sequences are exact. The benchmark "cost" has whole
// programs.
func TestStoreCost(t *testing.T) {
	if lab.SkipShort(t); lab.Racing {
		t.Skip("too slow under the race detector; run by `make test-extended`")
	}
	synctest.Test(t, func(t *testing.T) {
		const snapshot = 7000
		ctx, m, policy := t.Context(), new(meter.Meter), repotest.NewHost(t, "m1").Policy()
		last := object.Revision(snapshot + 2160)
		time.Sleep(12 * time.Hour) // the log has a midnight
		// This timeline sorts after coordination/, which costs more.
		h := m.NewHistory(t, policy, object.Timeline{Cluster: 0xf << 60, Cut: 1}, last)
		h.Names(2, snapshot)
		h.Segments(snapshot+1, last)
		for i := range object.Revision(40) {
			h.Snapshot(snapshot - 50*i)
		}
		h.Mark(last)
		open := func() *repo.Repo { return forge.Must(repo.Open(ctx, m.Open(t), "main")).Trusting(policy) }
		log := slog.New(slog.DiscardHandler)
		c := &cluster{log: log, repo: repository{open(), log}, state: newState().cluster("main"), pulse: newPulse()}
		c.shown, c.changes = newPageReader(c, &config.Config{}), c.state.keepChanges(true)
		forge.Must(c.observeOnce(ctx)) // stores the summary

		expect := func(what string, most meter.Cost, call func()) {
			got := m.Measure(call)
			if t.Logf("%s: %v", what, got); got.Requests > most.Requests || got.Sequence > most.Sequence ||
				got.Bytes > most.Bytes || got.Overwrites > most.Overwrites {
				t.Errorf("%s: want at most %v", what, most)
			}
		}
		expect("health", meter.Cost{Requests: 80, Sequence: 8, Bytes: 2.5e6}, func() {
			k := &checkup.Checkup{Config: &config.Config{Store: meter.URL}}
			k.Repo = func(context.Context) (*repo.Repo, error) { return open(), nil }
			if b, l := k.Backups(ctx, nil); len(b.Gaps) > 0 || l.AnyMoment.Segments != int(last-1) {
				t.Errorf("gaps %v, %+v", b.Gaps, l.AnyMoment)
			}
		})
		expect("show", meter.Cost{Requests: 20, Sequence: 16, Bytes: 2.5e6}, func() {
			d := forge.Must(backup.Show(ctx, open(), point.Newest))
			if d.Log.To != last || d.Log.Segments != 2160 {
				t.Errorf("%+v", d.Log)
			}
		})
		expect("fleet", meter.Cost{Requests: 20, Sequence: 18, Bytes: 3.5e6}, func() {
			trusting := func() (*trust.Policy, error) { return policy, nil }
			o := checkup.FleetOptions{Store: m.Open(t), Trust: trusting}
			row := forge.Must(checkup.ReadFleet(ctx, o))[0]
			if row.RecordedRevision != last || row.Objects < int(last) || row.State == checkup.FleetUnknown {
				t.Errorf("%+v", row)
			}
		})
		expect("restore", meter.Cost{Requests: 2250, Sequence: 36, Bytes: 4e6}, func() {
			r := open()
			l := forge.Must(point.Locate(ctx, r, point.Point{}, point.Options{}))
			segs := rebuild.FromRepo(r, l.Segments, nil)
			o := rebuild.StreamOptions{Segments: segs, After: snapshot, Last: last}
			if err := rebuild.Stream(ctx, o, func(*changelog.Record) error { return nil }); err != nil {
				t.Error(err)
			}
		})
		// Leases, segments and the recorder's mark leave each of three daemons 70 requests and 3 MB.
		expect("an hour of a daemon", meter.Cost{Requests: 45, Sequence: 45, Bytes: 3e6}, func() {
			for range recheckRounds {
				time.Sleep(c.observeEvery())
				h.Segments(last+1, last+30)
				last += 30
				h.Mark(last)
				forge.Must(c.observeOnce(ctx))
				if b := c.state.lastHeld().backup; b.ThroughRevision != int64(last) || len(b.Gaps) > 0 {
					t.Fatalf("recorded through %d with gaps %v, want %d", b.ThroughRevision, b.Gaps, last)
				}
			}
		})
		expect("verify", meter.Cost{Requests: 2620, Sequence: 70, Bytes: 10e6, Overwrites: 2}, func() {
			o := verify.Options{Repo: open(), IDs: []object.SnapshotID{c.state.lastHeld().newest.ID}, Host: "m1"}
			if v := forge.Must(verify.Run(ctx, o)).Changes[0]; !v.OK || v.Segments != int(last-snapshot) {
				t.Errorf("%+v", v)
			}
		})
	})
}

// TestCopyWidth wants the segments of a copy side by side, as those of a verification.
func TestCopyWidth(t *testing.T) {
	lab.SkipShort(t)
	synctest.Test(t, func(t *testing.T) {
		const segments = 500
		from, to, policy := new(meter.Meter), new(meter.Meter), repotest.NewHost(t, "m1").Policy()
		h := from.NewHistory(t, policy, object.Timeline{Cluster: 1, Cut: 1}, segments+1)
		h.Segments(2, segments+1)
		open := func(m *meter.Meter) *repo.Repo {
			return forge.Must(repo.Open(t.Context(), m.Open(t), "main")).Trusting(policy)
		}
		h.Snapshot(1)
		got := to.Measure(func() {
			out, err := backup.Copy(t.Context(), backup.CopyOptions{From: open(from), To: open(to)})
			if out == nil || out.Changes.Copied != segments {
				t.Errorf("%+v, %v", out, err)
			}
		})
		if t.Log(got); got.Sequence > 50 {
			t.Error("want at most 50 requests in sequence")
		}
	})
}
