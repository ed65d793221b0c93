package daemon

import (
	"bytes"
	"crypto/sha256"
	"log/slog"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/forge"
)

// putBackup stores a complete backup of 400 bytes.
func putBackup(t *testing.T, r *repo.Repo, rev object.Revision, at time.Time, from *object.MadeFrom) {
	t.Helper()
	data := bytes.Repeat([]byte{byte(rev)}, 400)
	id := object.NewSnapshotID(at)
	m := &object.Manifest{
		ID: id, Cluster: "main", Timeline: line, MadeFrom: from,
		Database: object.Database{
			Revision: rev, Keys: 7, HashKV: 99, Size: 512,
			SHA256: sha256.Sum256([]byte("db")),
		},
		Source: object.Source{
			EtcdVersion: "3.6.16", MemberID: "8e9e05c52164694d", Quorum: true, RaftTerm: 5,
			RaftIndex: 1000, Host: "m1", Steward: "test",
		},
		Object: object.DataObject{
			Key: object.DataKey(line, rev, id, true), Size: 400, SHA256: sha256.Sum256(data),
			Recipients: []string{"age1test"},
			BlockSize:  1 << 20, Blocks: []object.Block{{Size: 200, SHA256: sha256.Sum256(data[:200])}},
		},
	}
	if err := r.PutData(t.Context(), m, store.Source{
		Reader: bytes.NewReader(data), Size: 400,
		SHA256: sha256.Sum256(data),
	}); err != nil {
		t.Fatal(err)
	}
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

// TestCompactedTakesNoTick checks that only a backup streamed from etcd counts for a tick of the snapshot
// schedule, not one that was made offline and is dated after the tick.
func TestCompactedTakesNoTick(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{
		name: "main", cfg: &config.Cluster{}, log: slog.New(slog.DiscardHandler),
		repo:  repository{r, slog.New(slog.DiscardHandler)},
		state: newState().cluster("main"),
	}
	c.cfg.Snapshot.Schedule, c.cfg.Snapshot.Compact, c.cfg.Prune.Schedule, c.cfg.Verify.Schedule,
		c.cfg.Verify.Deep, c.cfg.Drill.Schedule = "@hourly", "never", "never", "never", "never", "never"
	tick := time.Now().Add(-time.Minute)
	id := object.NewSnapshotID(tick.Add(-time.Hour))
	putBackup(t, r, 10, tick.Add(-time.Hour), nil)
	putBackup(t, r, 20, tick.Add(30*time.Second), &object.MadeFrom{
		Snapshot: id, Revision: 10, First: 11,
		Last: 20, Segments: 1, Made: time.Now().UTC(), Host: "m1", Steward: "test",
	})
	done := c.jobs()[0].done
	check := func(want bool, when string) {
		t.Helper()
		if got, err := done(t.Context(), tick); err != nil || got != want {
			t.Fatalf("the tick is done: %v (%v), want %v %s", got, err, want, when)
		}
	}
	check(false, "when only a compacted backup is dated behind it")
	putBackup(t, r, 15, tick.Add(time.Second), nil)
	check(true, "when one was streamed")
}

// TestAgeOfImportedFile: like health, the metrics date an imported file by the file, not by its import.
// Otherwise an old file would silence the alert about old backups.
func TestAgeOfImportedFile(t *testing.T) {
	r := forge.Must(repo.Open(t.Context(), newStore(t).Store, "main"))
	putBackup(t, r, 10, time.Now(), nil)
	catalog := forge.Must(r.Catalog(t.Context()))
	m := forge.Must(r.Manifest(t.Context(), catalog.Backups()[0]))
	written := time.Now().Add(-40 * 24 * time.Hour).Truncate(time.Second)
	file := timeline.Import{ID: m.ID, Timeline: m.Timeline, FileTime: written, Rank: timeline.RankProven}
	before := forge.Must(timeline.ReadHistory(t.Context(), r, catalog))
	if err := before.NoteImport(t.Context(), file); err != nil {
		t.Fatal(err)
	}
	s := newState()
	history := forge.Must(timeline.ReadHistory(t.Context(), r, forge.Must(r.Catalog(t.Context()))))
	s.cluster("main").storeAnswered(holding{newest: m, history: history})
	var got []int64
	for _, f := range forge.Must(s.registry().Gather()) {
		if f.GetName() == "steward_last_success_timestamp_seconds" {
			got = append(got, int64(f.GetMetric()[0].GetGauge().GetValue()))
		}
	}
	if !slices.Equal(got, []int64{written.Unix()}) {
		t.Errorf("the last success was at %v, want %d", got, written.Unix())
	}
}

// TestNewClusterIDReadsStore: only the store shows that steward's own restore has changed the ID. Until it
// is read, the finding cluster-changed is critical.
func TestNewClusterIDReadsStore(t *testing.T) {
	c := &cluster{state: newState().cluster("main"), health: newHealthState()}
	now := time.Now()
	readStore := func(at time.Time) { c.state.storeAnswered(holding{backup: health.Backup{Read: at}}) }
	survey := func(id uint64, at time.Time) {
		v := wellView(at)
		for i := range v.Answers {
			v.Answers[i].ClusterID = id
		}
		c.health.recordSurvey(v, nil, nil)
	}
	readStore(now.Add(-4 * time.Second))
	survey(7, now.Add(-3*time.Second))
	if c.historyInDoubt() {
		t.Error("the first survey makes the daemon read the store again")
	}
	survey(8, now.Add(-2*time.Second))
	if !c.historyInDoubt() {
		t.Error("a new cluster ID does not make the daemon read the store")
	}
	readStore(now.Add(-time.Second))
	survey(8, now)
	if c.historyInDoubt() {
		t.Error("the daemon reads the store twice for one new ID")
	}
}
