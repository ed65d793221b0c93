package checkup_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/sim/memstore"
	"etcd-steward/internal/fail"
)

// TestTwoYears leaves each default installation alone over a leap year and four changes of the clocks.
func TestTwoYears(t *testing.T) {
	lab.System(t)
	begin, days := time.Date(2027, 7, 1, 9, 30, 0, 0, time.UTC), 731
	if !lab.Soaking() { // the leap day and the beginning of summer time
		begin, days = time.Date(2028, 2, 10, 9, 30, 0, 0, time.UTC), 55
	}
	for name, janitor := range map[string]bool{"masters prune": false, "a janitor prunes": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(begin))
				install(t, janitor).runUntil(begin.AddDate(0, 0, days))
			})
		})
	}
}

// An installation is three masters, and perhaps a janitor, as setup leaves them.
type installation struct {
	*testing.T
	masters []*installed
	janitor *installed
	taken   []time.Time // of all backups that ever were, oldest first
}

type installed struct {
	name string
	cfg  *config.Config
	repo *repo.Repo
}

// backupRole neither deletes nor reads data.
type backupRole struct{ store.Store }

func (backupRole) Delete(_ context.Context, key string) error {
	return &store.Error{Op: "delete", Key: key, Kind: store.Denied}
}

func (s backupRole) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if !strings.HasSuffix(key, ".json") {
		return nil, &store.Error{Op: "get", Key: key, Kind: store.Denied}
	}
	return s.Store.Get(ctx, key, offset, length)
}

func install(t *testing.T, janitor bool) *installation {
	in, code := &installation{T: t}, setup.NewJoinCode().Signer()
	joined := coord.Roster{}
	joined.Settings.Recipients = []string{must(age.GenerateX25519Identity()).Recipient().String()}
	var all []*installed
	join := func(name string, st store.Store) *installed {
		dir := t.TempDir()
		files := must(setup.Files(setup.Answers{
			Store: "s3://backups/prod", Shared: &joined.Settings, RosterKey: code.Key().String(),
			Janitor: name == "janitor",
		}, []byte("trust: {key_file: "+dir+"/key}\nclusters: [{snapshot: {timezone: Europe/Berlin}}]")))
		i := slices.IndexFunc(files, func(f setup.File) bool { return f.Path == config.DefaultPath })
		path := filepath.Join(dir, "steward.yaml")
		in.check(os.WriteFile(path, files[i].Content, 0o600))
		m := &installed{name: name, cfg: must(config.Resolve(config.Options{Path: path, NoEtcd: true}))}
		host := repotest.NewHost(t, name)
		policy := host.Policy()
		policy.Caretaker, policy.RosterKey = true, code.Key()
		m.repo = must(repo.Open(t.Context(), st, "main")).Trusting(policy)
		in.check(m.repo.Admit(t.Context(), repotest.ClusterA, time.Now()))
		joined.Add(host.Pin())
		all = append(all, m)
		return m
	}
	st := memstore.New(memstore.Options{}).Direct()
	if janitor {
		in.janitor, st = join("janitor", st), backupRole{st}
	}
	in.masters = []*installed{join("m1", st), join("m2", st), join("m3", st)}
	in.check(coord.ReplaceRoster(t.Context(), all[0].repo.Documents(), code, &joined))
	for _, m := range all {
		must(m.repo.Signers().Apply(t.Context()))
	}
	return in
}

func (in *installation) check(err error) {
	in.Helper()
	if err != nil {
		in.Fatalf("%v: %v", time.Now(), err)
	}
}

// runUntil runs the jobs at their ticks, on one master after the other.
func (in *installation) runUntil(end time.Time) {
	due := in.masters[0].cfg.Clusters[0].Schedules()
	for turn := 0; time.Now().Before(end); turn++ {
		m, before := in.masters[turn%len(in.masters)], time.Now()
		tick := due.Snapshot.Next(before)
		time.Sleep(time.Until(tick))
		in.record(m)
		prunes := due.Prune.Next(before).Equal(tick)
		if prunes && turn > 4 { // every result is at its oldest now
			in.wantNoWarning(m)
		}
		in.taken = append(in.taken, tick)
		repotest.TakeBackup(in, m.repo, yearsLine, object.Revision(len(in.taken)), tick)
		if keeper := cmp.Or(in.janitor, m); due.Verify.Next(before).Equal(tick) {
			rep := must(verify.Run(in.Context(), verify.Options{Repo: keeper.repo, Host: keeper.name}))
			if !rep.OK {
				in.Fatalf("%v: %q", tick, rep.Problems())
			}
		}
		if prunes {
			in.prune(m)
			in.wantCalendar(m)
		}
	}
}

var yearsLine = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}

// record stores the revision that the next snapshot ends with.
func (in *installation) record(m *installed) {
	rev, now := object.Revision(len(in.taken)+1), time.Now()
	if rev > 1 {
		key := object.SegmentKey(yearsLine, rev, rev, object.NewSnapshotID(now), true)
		s := must(object.ParseSegmentKey(key))
		in.check(m.repo.PutSegment(in.Context(), s, repotest.Source([]byte("age-encryption.org/v1\n"+s.Key))))
	}
	in.check(m.repo.Marks().PutRecorded(in.Context(),
		coord.Recorded{Timeline: yearsLine, Highest: rev, Through: rev, Time: now, Host: m.name}))
}

func (in *installation) prune(m *installed) {
	_, err := pruning.Scheduled(in.Context(), &m.cfg.Clusters[0], false,
		verify.Options{Repo: m.repo, Host: m.name})
	if in.janitor != nil && m != in.janitor && errors.Is(err, store.Denied) { // it leaves the tick to others
		in.prune(in.janitor)
		return
	}
	in.check(err)
}

func (in *installation) wantNoWarning(m *installed) {
	k := checkup.Checkup{
		Config: m.cfg, Cluster: &m.cfg.Clusters[0], Hint: fail.AdviceOf,
		Repo: func(context.Context) (*repo.Repo, error) { return m.repo, nil },
	}
	b, _ := k.Backups(in.Context(), nil)
	for _, f := range health.Judge(health.Input{Backup: b, Now: time.Now()}) {
		if f.Severity != health.Info {
			in.Fatalf("%v: %+v", time.Now(), f)
		}
	}
}

// wantCalendar compares the store with the documented defaults, computed from the ends of the periods.
func (in *installation) wantCalendar(m *installed) {
	now := time.Now().In(m.cfg.Clusters[0].Location())
	want := map[int]bool{} // revisions
	lastBefore := func(month time.Month, day int) {
		n, _ := slices.BinarySearchFunc(in.taken,
			time.Date(now.Year(), month, day, 0, 0, 0, 0, now.Location()), time.Time.Compare)
		want[n] = true
	}
	for i := range 24 {
		want[max(0, len(in.taken)-i)] = true
	}
	for i := range 7 {
		lastBefore(now.Month(), now.Day()+1-i)
	}
	for i := range 4 {
		lastBefore(now.Month(), now.Day()+7-int(now.Weekday()+6)%7-7*i)
	}
	for i := range time.Month(12) {
		lastBefore(now.Month()+1-i, 1)
	}
	delete(want, 0)
	c := must(m.repo.Catalog(in.Context()))
	var got []int
	for _, e := range c.Entries {
		got = append(got, int(e.Revision))
	}
	if want := slices.Sorted(maps.Keys(want)); !slices.Equal(got, want) {
		in.check(fmt.Errorf("backups %v, want %v", got, want))
	}
	// The log must lead from the last backup before the window to the present.
	anchor, _ := slices.BinarySearchFunc(in.taken, now.Add(-72*time.Hour), time.Time.Compare)
	anchor = max(anchor, 1)
	if len(c.Segments) != len(in.taken)-anchor || int(c.Segments[0].First) != anchor+1 {
		in.check(fmt.Errorf("%d segments from %d, want all after %d", len(c.Segments), c.Segments[0].First, anchor))
	}
	// A backup has three objects, each of a month's prunes two, and a few exist once.
	if most := 3*len(got) + len(c.Segments) + 2*31 + 12; c.Objects > most {
		in.check(fmt.Errorf("%d objects, more than %d", c.Objects, most))
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
