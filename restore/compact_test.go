package restore

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/datadir"
)

// restoreWithHistory restores as releases up to 0.6.0 did: a file that has not grown keeps its history.
func restoreWithHistory(t *testing.T, o Options) Result {
	t.Helper()
	var p *Plan
	o.step = atStep("rebuild", func() { p.Source.Size = 1 << 40 })
	p = forge.Must(Prepare(t.Context(), o))
	res := forge.Must(p.Execute(t.Context()))
	if p.proven != nil {
		t.Fatal("the history was dropped")
	}
	return res
}

// A restoredFile is the content of a restored database.
type restoredFile struct {
	keys, settings []string
	// older counts the records before the restore point that are not the newest of a key that exists.
	older int
	size  int64
}

func readRestored(t *testing.T, res Result) (r restoredFile) {
	t.Helper()
	ctx := t.Context()
	err := dbfile.Read(datadir.DBPath(res.DataDir), func(f *dbfile.File) error {
		r.size = forge.Must(f.Summary()).Size
		if err := f.Settings(func(bucket string, key, value []byte) {
			r.settings = append(r.settings, fmt.Sprintf("%s %x %x", bucket, key, value))
		}); err != nil {
			return err
		}
		if err := f.Records(ctx, 0, res.Revision-1, false, func(revision.Record) (bool, error) {
			r.older++
			return true, nil
		}); err != nil {
			return err
		}
		return f.Current(ctx, res.Revision, func(_ []byte, rec revision.Record) error {
			r.keys = append(r.keys, fmt.Sprintf("%d.%d %x", rec.Revision, rec.Sub, rec.Value))
			if rec.Revision < res.Revision {
				r.older--
			}
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func recordedInFolder(t *testing.T, version string) *recorded {
	t.Helper()
	_, dir := folderRepo(t)
	return newRecorded(t, version, store.Config{URL: "file://" + dir})
}

// churn rewrites one key, and returns the last revision once it is stored.
func (w *recorded) churn(t *testing.T, writes, size int) (rev int64) {
	t.Helper()
	for range writes {
		rev = forge.Must(w.cli.Put(t.Context(), "heartbeat", strings.Repeat("x", size))).Header.Revision
	}
	w.through(t, rev)
	return rev
}

// bumped returns the options of a member with the default bump, whose identity is the same in every call.
func (w *recorded) bumped(t *testing.T, rev int64) Options {
	t.Helper()
	o := w.options(t, point.Point{Revision: revision.Revision(rev)})
	o.BumpRevision, o.InitialClusterToken, o.Clone = nil, "same", true
	o.InitialCluster, o.Single, o.InitialAdvertisePeerURLs = "", true, []string{"http://127.0.0.1:1"}
	return o
}

// TestSameWithoutHistory: random histories with compactions restore to the same keys, leases, users and
// hashes with and without their history, also if the directory is read again after an interruption.
func TestSameWithoutHistory(t *testing.T) {
	ctx, seed := t.Context(), lab.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	w := recordedInFolder(t, "3.6")
	forge.Must(w.cli.UserAdd(ctx, "app", "secret"))
	load := changestest.Workload{
		Client: w.cli, Seed: seed, Leases: true, TTL: 900, Keys: 40, ValueMax: 600, Wide: 60, WideKeys: 30,
	}
	w.snapshot(t)
	for round := range 8 {
		first := w.putKey(t, "round")
		last := forge.Must(load.Run(ctx, 60))
		w.through(t, last)
		if rng.IntN(2) == 0 {
			forge.Must(w.cli.Compact(ctx, first+rng.Int64N(last-first), clientv3.WithCompactPhysical()))
		}
		o := w.bumped(t, first+rng.Int64N(last-first+1))
		o.EndLeases.All = round%4 == 3
		kept := restoreWithHistory(t, o)
		o.DataDir = filepath.Join(t.TempDir(), "dropped")
		o.History.Quota = 1 // nothing fits well, whether or not the file has grown
		dropped := forge.Must(DataDir(ctx, o))
		want, got := readRestored(t, kept), readRestored(t, dropped)
		if diff := cmp.Diff(want.keys, got.keys) + cmp.Diff(want.settings, got.settings); diff != "" || got.older != 0 {
			t.Errorf("round %d: %d older records remain, and (-with +without history):\n%s", round, got.older, diff)
		}
		wantBuilt := forge.Must(kept.Built())
		reread := forge.Must(ReadBuilt(ctx, dropped.DataDir, dropped.Bump, kept.CompactRevision))
		if built := forge.Must(dropped.Built()); built != wantBuilt || reread != wantBuilt {
			t.Errorf("round %d: built %#v, read again %#v; want %#v", round, built, reread, wantBuilt)
		}
		if rng.IntN(2) == 0 {
			w.snapshot(t)
		}
	}
}

// TestWhenHistoryIsDropped has the rule for files that need no copy.
func TestWhenHistoryIsDropped(t *testing.T) {
	const snapshot, quota = 100 << 20, conf.Quota(1 << 30)
	for _, c := range []struct {
		name             string
		bump, size       int64
		policy           dbfile.HistoryPolicy
		standby, dropped bool
	}{
		{"hours after a snapshot", 1, 7 * snapshot, dbfile.HistoryPolicy{}, false, true},
		{"a tenth more than the snapshot", 1, snapshot * 11 / 10, dbfile.HistoryPolicy{}, false, true},
		{"right after a snapshot", 1, snapshot + 1<<20, dbfile.HistoryPolicy{}, false, false},
		{"the same near the quota", 1, snapshot + 1<<20, dbfile.HistoryPolicy{Quota: 110 << 20}, false, true},
		{"a standby", 1, 5 * snapshot, dbfile.HistoryPolicy{Quota: quota}, true, false},
		{"a standby near the quota", 1, 9 * snapshot, dbfile.HistoryPolicy{Quota: quota}, true, true},
		{"a standby near the default quota", 1, 20 * snapshot, dbfile.HistoryPolicy{}, true, true},
		{"a standby without a quota", 1, 90 * snapshot, dbfile.HistoryPolicy{Quota: conf.NoQuota}, true, false},
		{"no bump", 0, 90 * snapshot, dbfile.HistoryPolicy{}, false, false},
		{"a drill", 0, 7 * snapshot, dbfile.HistoryPolicy{AsIfBumped: true}, false, true},
	} {
		p := &Plan{Target: Target{Bump: c.bump, Source: Source{Size: snapshot}}}
		p.options.History = c.policy
		if got := p.dropsHistory(c.size, c.standby); got != c.dropped {
			t.Errorf("%s: dropped is %v, want %v", c.name, got, c.dropped)
		}
	}
}

// TestHistoryIsInspectedFirst: the inspector sees what the installed database lacks, and a description that
// is not of the database is refused.
func TestHistoryIsInspectedFirst(t *testing.T) {
	ctx, w := t.Context(), recordedInFolder(t, "3.6")
	w.snapshot(t)
	o := w.bumped(t, w.churn(t, 50, 4000))
	var versions []int
	o.Inspect = func(ctx context.Context, db string, _ revision.Revision) {
		versions = append(versions, 0)
		_ = dbfile.Read(db, func(f *dbfile.File) error {
			return f.Records(ctx, 0, o.Point.Revision, false, func(revision.Record) (bool, error) {
				versions[len(versions)-1]++
				return true, nil
			})
		})
	}
	res := forge.Must(DataDir(ctx, o))
	got := readRestored(t, res)
	if !slices.Equal(versions, []int{50}) || got.older != 0 || got.size > 64<<10 {
		t.Errorf("inspected %v records; %d older ones remain in %d bytes", versions, got.older, got.size)
	}
	db := forge.Must(os.ReadFile(datadir.DBPath(res.DataDir)))
	if err := os.WriteFile(datadir.DBPath(res.DataDir), bytes.ReplaceAll(db, []byte("xxxx"), []byte("yyyy")), 0o600); err != nil {
		t.Fatal(err)
	}
	if built, err := ReadBuilt(ctx, res.DataDir, res.Bump, 0); err == nil {
		t.Errorf("a changed value still gives %v", built)
	}
}

// TestNoRoomForTheCopy: a disk that holds the database with its history, but no copy, is enough.
func TestNoRoomForTheCopy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "disk")
	mountTmpfs(t, dir, "256m")
	w := recordedInFolder(t, "3.6")
	w.snapshot(t)
	o := w.bumped(t, w.churn(t, 50, 4000))
	o.DataDir = filepath.Join(dir, "data")
	o.History.Quota = 100 << 10
	filler := filepath.Join(dir, "filler")
	o.step = func(step string) {
		switch step {
		case "compact":
			fillDisk(t, filler)
			_ = os.Truncate(filler, forge.Must(os.Stat(filler)).Size()-disk.Reserve)
		case "edit":
			_ = os.Remove(filler)
		}
	}
	res := forge.Must(DataDir(t.Context(), o))
	notes := strings.Join(res.Notes, "\n")
	if got := readRestored(t, res); got.older != 49 || !strings.Contains(notes, "keeps its history") ||
		!strings.Contains(notes, "so etcd will refuse writes: remove the result, free some disk space") {
		t.Errorf("%d older records, and the notes:\n%s", got.older, notes)
	}
}

// TestMembersWithAndWithoutHistory: etcd raises the alarm CORRUPT if two members have different hashes for
// one revision and one compaction. That must hold for the hash of the first compaction too, which etcd keeps.
func TestMembersWithAndWithoutHistory(t *testing.T) {
	versions := lab.Versions()
	if lab.Thorough() {
		versions = append(versions, lab.Early)
	}
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			ctx, w := t.Context(), recordedInFolder(t, version)
			forge.Must(w.cli.Compact(ctx, w.churn(t, 5, 10), clientv3.WithCompactPhysical()))
			w.snapshot(t)
			w.putKey(t, "gone")
			w.churn(t, 50, 4000)
			w.through(t, forge.Must(w.cli.Delete(ctx, "gone")).Header.Revision)
			var results []Result
			for i, o := range memberOptions(t, t.TempDir(), 3) {
				o.Repo, o.Identities = w.repo, w.options(t, point.Point{}).Identities
				if o.Clone = true; i == 0 {
					results = append(results, restoreWithHistory(t, o))
				} else {
					results = append(results, forge.Must(DataDir(ctx, o)))
				}
			}
			c := start(t, version, results...)
			written := forge.Must(c.Client(t).Put(ctx, "after", "v")).Header.Revision
			bump := int64(results[0].NewRevision)
			for i := range results {
				cli := c.ClientOf(t, i)
				forge.Must(cli.Get(ctx, "after")) // the member has applied the write
				got, want := c.HashKV(t, i, written), c.HashKV(t, 0, written)
				if got.Hash != want.Hash || got.CompactRevision != bump {
					t.Errorf("member %d has %v, want %v", i, got, want)
				}
				first, err := cli.HashKV(ctx, c.Endpoint(i), bump)
				other, failed := cli.HashKV(ctx, c.Endpoint(0), bump)
				isComparable := err == nil && failed == nil && first.CompactRevision == other.CompactRevision
				if isComparable && first.Hash != other.Hash {
					t.Errorf("at the bump, member %d has %v, and member 0 has %v", i, first, other)
				}
			}
		})
	}
}

// TestOnlyGainsAreCopied: near its quota, a database is copied if it has history, and not otherwise.
func TestOnlyGainsAreCopied(t *testing.T) {
	ctx, w := t.Context(), recordedInFolder(t, "3.6")
	lab.Fill(t, w.cli, lab.FillOptions{Keys: 8000, ValueSize: 1024})
	for _, c := range []struct {
		name     string
		writes   int
		quota    float64 // against the snapshot's size
		isCopied bool
	}{
		{"each key written once", 1, 1.2, false},
		{"the same over the quota", 1, 0.5, false},
		{"a little history, and hardly any room", 3, 1.001, true},
		{"much history", 30, 1.2, true},
	} {
		rev := w.churn(t, c.writes, 50_000)
		w.snapshot(t)
		o := w.bumped(t, rev)
		o.History.Quota = conf.Quota(c.quota * float64(forge.Must(Prepare(ctx, o)).Source.Size))
		p := forge.Must(Prepare(ctx, o))
		res := forge.Must(p.Execute(ctx))
		if isCopied := p.proven != nil; isCopied != c.isCopied {
			t.Errorf("%s: copied is %v, want %v", c.name, isCopied, c.isCopied)
		}
		if text := fmt.Sprint(res.Warnings); strings.Contains(text, "--bump-revision") {
			t.Errorf("%s: advises a bump, which it has: %s", c.name, text)
		}
	}
}
