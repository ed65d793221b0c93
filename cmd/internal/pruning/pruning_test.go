package pruning

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

const (
	day     = 24 * time.Hour
	lastTwo = "retention: {last: 2, hourly: 0, daily: 0, weekly: 0, monthly: 0, any_moment: 1d}"
	turnOn  = ", prune: {without_identity: true}"
)

var (
	first  = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	second = object.Timeline{Cluster: repotest.ClusterA, Cut: 2}
)

// A machine has a key, no identity, and a directory as its store.
type machine struct {
	*testing.T
	repotest.Host
	store store.Store
	repo  *repo.Repo
	cfg   *config.Config
}

func newMachine(t *testing.T, settings string) machine {
	t.Parallel()
	st, dir := repotest.FileStore(t)
	m := machine{T: t, store: st}.another("m1")
	path := filepath.Join(t.TempDir(), "steward.yaml")
	m.must(os.WriteFile(path, []byte("store: "+dir+"\nclusters: [{"+settings+"}]\n"), 0o600))
	var err error
	m.cfg, err = config.Resolve(config.Options{Path: path, NoEtcd: true})
	m.must(errors.Join(err, m.repo.Admit(t.Context(), first.Cluster, time.Now())))
	return m
}

func (m machine) another(name string) machine {
	r, err := repo.Open(m.Context(), m.store, "main")
	m.must(err)
	m.Host = repotest.NewHost(m.T, name)
	m.repo = r.Trusting(m.Policy())
	m.repo.Trust().Caretaker = true
	return m
}

func (m machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m machine) backUp(t object.Timeline, rev object.Revision, ago time.Duration,
	edits ...func(*object.Manifest),
) *object.Manifest {
	b, data := repotest.NewManifest(t, rev, time.Now().Add(-ago))
	for _, edit := range edits {
		edit(b)
	}
	m.must(m.repo.PutData(m.Context(), b, repotest.Source(data)))
	m.must(m.repo.PutManifest(m.Context(), b))
	return b
}

// backUpDaily takes a backup of each revision, the last one a day ago.
func (m machine) backUpDaily(t object.Timeline, from, to object.Revision) (all []*object.Manifest) {
	for rev := from; rev <= to; rev++ {
		all = append(all, m.backUp(t, rev, time.Duration(to-rev+1)*day))
	}
	return all
}

func (m machine) record(t object.Timeline, rev object.Revision, ago time.Duration) {
	id := object.NewSnapshotID(time.Now().Add(-ago))
	s, err := object.ParseSegmentKey(object.SegmentKey(t, rev, rev, id, true))
	m.must(err)
	m.must(m.repo.PutSegment(m.Context(), s, repotest.Source([]byte("age-encryption.org/v1\n"+s.Key))))
}

func (m machine) mark(b *object.Manifest, level string) {
	m.must(m.repo.Marks().PutVerification(m.Context(),
		coord.Verification{ID: b.ID, Level: level, OK: true, At: time.Now(), Host: "h"}))
}

func (m machine) catalog() *repo.Catalog {
	c, err := m.repo.Catalog(m.Context())
	m.must(err)
	return c
}

func (m machine) prune() {
	m.Helper()
	_, err := Scheduled(m.Context(), &m.cfg.Clusters[0], false, verify.Options{Repo: m.repo, Host: "m1"})
	m.must(err)
}

func (m machine) optionsIn(d time.Duration) backup.PruneOptions {
	return backup.PruneOptions{
		Repo: m.repo, Policy: m.cfg.Clusters[0].Policy(), Host: "m1", WithoutIdentity: true,
		VerifyFirst: &verify.Options{Host: "m1"}, Now: func() time.Time { return time.Now().Add(d) },
	}
}

func (m machine) pruneIn(d time.Duration) {
	m.Helper()
	_, err := Run(m.Context(), m.optionsIn(d))
	m.must(err)
}

// wantBackups compares the revisions of all backups, oldest first.
func (m machine) wantBackups(want ...object.Revision) {
	m.Helper()
	var got []object.Revision
	for _, e := range m.catalog().Backups() {
		got = append(got, e.Revision)
	}
	if !slices.Equal(got, want) {
		m.Errorf("backups of the revisions %v, want %v", got, want)
	}
}

// wantLapse expects a text in the warning after some time; "" expects none.
func (m machine) wantLapse(after time.Duration, want string) {
	m.Helper()
	l, err := Check(m.Context(), m.repo, m.catalog(), m.cfg, &m.cfg.Clusters[0], time.Now().Add(after))
	m.must(err)
	if (l == nil) != (want == "") || l != nil && !strings.Contains(l.Why+l.Next.String(), want) {
		m.Errorf("got %+v, want %q", l, want)
	}
}

// TestWhatCounts: m1 has taken the backups 1 to 3, and another machine 4 and 5.
func TestWhatCounts(t *testing.T) {
	type backups = []*object.Manifest
	join := func(m, other machine, _ backups) { m.repo.Trust().Ring.AddMore(other.Pin()) }
	for name, c := range map[string]struct {
		arrange func(m, other machine, newer backups)
		oldest  object.Revision
	}{
		"on the roster": {join, 4},
		"pinned":        {func(m, o machine, _ backups) { m.repo.Trust().Ring.Add(o.Pin(), trust.Host) }, 4},
		"a stranger":    {func(_, _ machine, _ backups) {}, 2},
		"a stranger that m1 has read back": {func(m, _ machine, newer backups) {
			m.mark(newer[0], coord.LevelBytes)
			m.mark(newer[1], coord.LevelBytes)
		}, 2},
		"a stranger who claims to have decrypted them": {func(_, o machine, newer backups) {
			o.mark(newer[0], coord.LevelDeep)
			o.mark(newer[1], coord.LevelDeep)
		}, 2},
		"damaged, and a stranger claims to have read it back": {func(m, o machine, newer backups) {
			join(m, o, newer)
			repotest.PutRaw(m.T, m.repo.Store(), newer[1].Object.Key, make([]byte, newer[1].Object.Size))
			m.another("x").mark(newer[1], coord.LevelBytes)
		}, 3},
		"a verifier is pinned": {func(m, o machine, newer backups) {
			join(m, o, newer)
			m.mark(newer[0], coord.LevelBytes)
			m.mark(newer[1], coord.LevelBytes)
			m.repo.Trust().Ring.Add(m.another("v").Pin(), trust.Verifier)
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, lastTwo+turnOn)
			other := m.another("m2")
			m.backUpDaily(first, 1, 3)
			c.arrange(m, other,
				backups{other.backUp(first, 4, 5*time.Hour), other.backUp(first, 5, 4*time.Hour)})
			m.prune()
			m.wantBackups([]object.Revision{1, 2, 3, 4, 5}[c.oldest-1:]...)
		})
	}
}

// TestUpgrade: an earlier configuration loses nothing and is warned, until the setting is added.
func TestUpgrade(t *testing.T) {
	m := newMachine(t, lastTwo)
	m.wantLapse(0, "")
	for _, b := range m.backUpDaily(first, 1, 7) {
		m.mark(b, coord.LevelBytes)
	}
	m.prune()
	m.wantBackups(1, 2, 3, 4, 5, 6, 7)
	m.wantLapse(0, "without_identity: true")
	m.cfg.Clusters[0].Prune.WithoutIdentity = true
	m.prune()
	m.wantBackups(6, 7)
	m.wantLapse(0, "")
}

func TestWarningUntilAnotherMachinePrunes(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	m.cfg.Trust.RosterKey = m.Pin().Key.String()
	m.backUpDaily(first, 1, 1)
	NoteDenied(t.Context(), m.repo, time.Now())
	m.wantLapse(0, "steward setup --join --janitor --store ")
	m.prune()
	m.wantLapse(7*day, "")
	NoteDenied(t.Context(), m.repo, time.Now().Add(9*day))
	m.wantLapse(9*day, "the last prune was at")
}

func TestDryRunShowsTheRemovals(t *testing.T) {
	m := newMachine(t, lastTwo)
	m.backUpDaily(first, 1, 5)
	before, o := repotest.KeysOf(t, m.store), m.optionsIn(0)
	o.DryRun = true
	res, err := Run(t.Context(), o)
	m.must(err)
	if after := repotest.KeysOf(t, m.store); len(res.Remove) != 3 || !slices.Equal(before, after) {
		t.Errorf("%d removals, want 3; objects %q, before %q", len(res.Remove), after, before)
	}
}

// TestWayBack: the newest backup of former recipients stays, and the newest one that was decrypted.
func TestWayBack(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	to := func(keys ...string) func(*object.Manifest) {
		return func(b *object.Manifest) { b.Object.Recipients = keys }
	}
	m.backUp(first, 1, 400*day, to("age1a", "age1b"))
	m.backUp(first, 2, 300*day, to("age1b", "age1a"))
	newer := m.backUpDaily(first, 3, 8)
	m.mark(newer[0], coord.LevelDatabase)
	m.mark(newer[1], coord.LevelDatabase)
	m.prune()
	m.wantBackups(2, 4, 7, 8)
	m.must(m.repo.Marks().PutIdentityCheck(t.Context(),
		coord.IdentityCheck{At: time.Now(), Host: "m1", Snapshot: newer[4].ID}))
	m.backUp(first, 9, 3*time.Hour)
	m.another("x").backUp(first, 10, 2*time.Hour, to("age1a", "age1b"))
	m.prune()
	m.wantBackups(2, 7, 8, 9, 10)
}

// TestBreak: the earlier history is verified and kept, while the break is open and for 30 days more. Then it
// goes without a confirmation.
func TestBreak(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	for i, rev := range []object.Revision{100, 101, 102} {
		m.backUp(first, rev, time.Duration(10-2*i)*day)
	}
	for rev := object.Revision(103); rev < 108; rev++ {
		m.record(first, rev, 5*day)
	}
	m.backUpDaily(second, 1, 4)
	m.record(second, 5, time.Hour)
	rep, err := verify.Run(t.Context(), verify.Options{Repo: m.repo, Host: "m1"})
	m.must(err)
	if len(rep.Backups) != 2 || rep.Backups[0].Revision+rep.Backups[1].Revision != 102+4 ||
		len(rep.Changes) != 2 || !rep.OK {
		t.Errorf("want the newest backup and the log of both histories verified: %+v", rep)
	}
	wantEarlier := func(after time.Duration, segments int, backups ...object.Revision) {
		t.Helper()
		m.pruneIn(after)
		m.wantBackups(backups...)
		if got := len(m.catalog().SegmentsOf(first)); got != segments {
			t.Errorf("after %v: %d segments, want %d", after, got, segments)
		}
	}
	wantEarlier(0, 5, 101, 102, 3, 4)
	wantEarlier(20*day, 5, 101, 102, 3, 4)
	h, err := timeline.ReadHistory(t.Context(), m.repo, m.catalog())
	m.must(err)
	m.must(h.Accept(t.Context(), second, "m1"))
	wantEarlier(29*day, 5, 101, 102, 3, 4)
	wantEarlier(31*day, 0, 3, 4)
}

func TestImports(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	m.backUpDaily(first, 10, 11)
	for i := range uint32(3) {
		m.backUp(object.Timeline{Cluster: first.Cluster, Cut: 2 + i}, 1, 9*time.Hour,
			func(b *object.Manifest) { b.Source = object.Source{Host: "m1"} })
	}
	rep, err := verify.Run(t.Context(), verify.Options{Repo: m.repo, Host: "m1"})
	m.must(err)
	if !slices.ContainsFunc(rep.Backups, func(v verify.Verdict) bool { return v.Revision == 11 }) {
		t.Errorf("the newest recorded backup was not verified: %+v", rep.Backups)
	}
	m.prune()
	m.wantBackups(10, 11, 1, 1, 1)
	m.backUp(first, 12, 3*time.Hour)
	m.backUp(first, 13, 2*time.Hour)
	m.pruneIn(31 * day) // the time of the import says nothing about their age
	m.wantBackups(1, 1, 1, 12, 13)
	for _, e := range m.catalog().Backups()[:3] {
		m.must(retention.NoteRelease(t.Context(), m.repo.Documents(), e.ID, time.Now()))
	}
	m.pruneIn(29 * day)
	m.wantBackups(1, 1, 1, 12, 13)
	m.pruneIn(31 * day)
	m.wantBackups(12, 13)
}

// TestVerifyBesidePrune: both are due at midnight, and a prune removes segments in any order.
func TestVerifyBesidePrune(t *testing.T) {
	m := newMachine(t, lastTwo)
	for rev := object.Revision(2); rev <= 7; rev++ {
		m.record(first, rev, 2*day)
	}
	m.backUp(first, 6, day, func(b *object.Manifest) { b.Database.CompactRevision = 6 })
	segs := m.catalog().Segments
	wantOK := func(want bool) {
		t.Helper()
		if rep, err := verify.Run(t.Context(), verify.Options{Repo: m.repo}); err != nil || rep.OK != want {
			t.Errorf("want OK %t: %+v, %v", want, rep, err)
		}
	}
	m.must(m.repo.Store().Delete(t.Context(), segs[1].Key))
	wantOK(false)
	plans := retention.PrunePlansOf(m.repo)
	p := plans.New(time.Now(), "m1", "last 2", nil, nil)
	p.AddSegments(segs[:2], func(object.Segment) string { return "old" })
	m.must(plans.Put(t.Context(), p))
	wantOK(true)
	m.must(m.repo.Store().Delete(t.Context(), segs[3].Key))
	wantOK(false)
}

func TestNamedHost(t *testing.T) {
	m := newMachine(t, lastTwo+", prune: {without_identity: true, host: M1}")
	m.backUpDaily(first, 1, 4)
	o := verify.Options{Repo: m.repo, Host: "m2", Scratch: t.TempDir()}
	_, err := Scheduled(t.Context(), &m.cfg.Clusters[0], false, o)
	if !errors.Is(err, ErrOtherHost) || fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("on another host: %v, want a refusal", err)
	}
	o.Host = "m1"
	if res, err := Scheduled(t.Context(), &m.cfg.Clusters[0], false, o); err != nil || res.Removed != 2 {
		t.Errorf("on the named host: %+v, %v, want 2 backups removed", res, err)
	}
}
