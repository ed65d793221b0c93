package checkup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

var firstTimeline = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}

// stock is a repository with three verified backups, at revisions 10, 20 and 30.
type stock struct {
	*repo.Repo
	t       *testing.T
	dir     string
	backups []*object.Manifest
	clock   time.Time // of the last verification
}

func (s *stock) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func newStock(t *testing.T) *stock {
	st, dir := repotest.FileStore(t)
	r, err := repo.Open(t.Context(), st, "main")
	s := &stock{Repo: r, t: t, dir: filepath.Join(dir, "main"), clock: time.Now().Add(-time.Hour)}
	s.must(err)
	r.Trusting(repotest.NewHost(t, "m1").Policy())
	for i := range 3 {
		at := time.Now().Add(time.Duration(i-5) * time.Hour)
		s.backups = append(s.backups, repotest.TakeBackup(t, r, firstTimeline, object.Revision(10*i+10), at))
		s.verify(i, "")
	}
	return s
}

func (s *stock) verify(i int, problem string) {
	id := s.backups[i].ID
	s.clock = s.clock.Add(time.Minute)
	s.must(s.Marks().PutVerification(s.t.Context(), coord.Verification{
		ID: id, Level: coord.LevelBytes, OK: problem == "", Problem: problem, At: s.clock, Host: "m1",
	}))
	s.must(os.Chtimes(filepath.Join(s.dir, coord.VerifiedKey(id)), s.clock, s.clock))
}

// record stores the mark of a change log that ends at revision 40, and returns its segment.
func (s *stock) record() object.Segment {
	s.must(s.Marks().PutRecorded(s.t.Context(), coord.Recorded{
		Timeline: firstTimeline, Highest: 40, Through: 40, Time: time.Now(), Host: "m1",
	}))
	key := object.SegmentKey(firstTimeline, 31, 40, object.NewSnapshotID(time.Now()), true)
	segment, err := object.ParseSegmentKey(key)
	s.must(err)
	return segment
}

func (s *stock) list() *repo.Catalog {
	c, err := s.FoldedCatalog(s.t.Context())
	s.must(err)
	return c
}

// verdict returns the revision of the newest backup and the findings above info. "!" marks those that fail
// /readyz.
func (s *stock) verdict(c *repo.Catalog, last int) string {
	l, err := backup.List(s.t.Context(), backup.ListOptions{Repo: s.Repo, Catalog: c, Last: last})
	s.must(err)
	f, err := Read(s.t.Context(), s.Repo, c, l)
	s.must(err)
	words := []string{fmt.Sprint(f.Backup.NewestRevision)}
	for _, found := range health.Judge(health.Input{Now: time.Now(), Backup: &f.Backup}) {
		if found.NotReady != "" {
			found.Kind += "!"
		}
		if found.Severity > health.Info {
			words = append(words, string(found.Kind))
		}
	}
	return strings.Join(words, " ")
}

// TestRead checks that the verdict is right, however many backups a command lists.
func TestRead(t *testing.T) {
	for _, c := range []struct {
		name, want string
		happen     func(s *stock)
	}{
		{"nothing", "30", func(*stock) {}},
		{"the newest is damaged", "20 verify-failed!", func(s *stock) { s.verify(2, "rot") }},
		{"then an older one passes", "20 verify-failed!", func(s *stock) { s.verify(2, "rot"); s.verify(0, "") }},
		{"an older one is damaged", "30 verify-failed", func(s *stock) { s.verify(0, "rot") }},
		{"then the newest passes", "30", func(s *stock) { s.verify(0, "rot"); s.verify(2, "") }},
		{"deleted data", "20 verify-failed!", func(s *stock) {
			s.must(os.Remove(filepath.Join(s.dir, s.backups[2].Object.Key)))
		}},
		{"truncated data", "20 verify-failed!", func(s *stock) {
			repotest.PutRaw(s.t, s.Store(), s.backups[2].Object.Key, []byte("short"))
		}},
		{"a deleted segment", "30 record-gap!", func(s *stock) { s.record() }},
		{"an unsigned segment", "30 signature", func(s *stock) {
			repotest.PutRaw(s.t, s.Store(), s.record().Key, make([]byte, 100))
		}},
		{"a wrong clock", "30 clock", func(s *stock) {
			repotest.TakeBackup(s.t, s, firstTimeline, 40, time.Now().Add(9*time.Hour))
		}},
		{"an imported file", "30", func(s *stock) {
			second := object.Timeline{Cluster: firstTimeline.Cluster, Cut: 2}
			m, data := repotest.NewManifest(second, 5, time.Now())
			m.Source.MemberID, m.Source.Quorum = "", false
			s.must(s.PutData(s.t.Context(), m, repotest.Source(data)))
			s.must(s.PutManifest(s.t.Context(), m))
		}},
	} {
		s := newStock(t)
		c.happen(s)
		for _, last := range []int{1, 0} {
			if got := s.verdict(s.list(), last); got != c.want {
				t.Errorf("%s, last %d: got %q, want %q", c.name, last, got, c.want)
			}
		}
	}
}

// TestSegmentAfterListing checks that a recorder's mark that is newer than the listing shows no gap.
func TestSegmentAfterListing(t *testing.T) {
	s := newStock(t)
	segment, listed := s.record(), s.list()
	s.must(s.PutSegment(t.Context(), segment, repotest.Source(make([]byte, 100))))
	if got := s.verdict(listed, 0); got != "30" {
		t.Errorf("got %q", got)
	}
}

// TestLossNeedsEvidence checks that only the store's own answer makes a loss, that a forged backup hides
// none, and that a machine without the memory hears of it.
func TestLossNeedsEvidence(t *testing.T) {
	s := newStock(t)
	read := func(c *repo.Catalog) reader {
		f, err := Read(t.Context(), s.Repo, c, nil)
		s.must(err)
		return reader{Facts: f, repo: s.Repo, catalog: c}
	}
	var m repo.Memory
	expect := func(what string, c *repo.Catalog, losses int) {
		var err error
		if m, err = read(c).advanceMemory(t.Context(), m, "here"); err != nil || len(m.Lost) != losses {
			t.Fatalf("%s: lost %v, %v", what, m.Lost, err)
		}
	}
	late := s.list()
	repotest.TakeBackup(t, s.Repo, firstTimeline, 40, time.Now().Add(-time.Hour))
	expect("the first listing", s.list(), 0)
	expect("a listing that lags", late, 0)

	s.must(s.Store().Delete(t.Context(), m.Newest.Manifest))
	pinned := s.Trust()
	pinned.Ring.Add(pinned.Pins()[0].Pin, trust.Host)
	repotest.TakeBackup(t, s.Trusting(repotest.NewHost(t, "other").Policy()), firstTimeline, 50, time.Now())
	s.Trusting(pinned)
	expect("a newer backup of an unknown host", s.list(), 1)

	s.must(s.Marks().PutFindings(t.Context(), coord.DaemonFindings{
		Host: "m1", At: time.Now(), Findings: []coord.Finding{{Severity: "critical", Kind: "backup-lost"}},
	}))
	if read(s.list()).reportedLoss(false) == "" {
		t.Error("the published loss is not reported")
	}
	s.must(read(s.list()).History.Accept(t.Context(), firstTimeline, "m1"))
	if got := read(s.list()).reportedLoss(false); got != "" {
		t.Errorf("after the acceptance: %s", got)
	}
	expect("accepted", s.list(), 0)
}

// TestUnreadPlan: health names a plan that it cannot read, instead of taking it for none.
func TestUnreadPlan(t *testing.T) {
	s := newStock(t)
	dir := filepath.Join(s.dir, "coordination/plans")
	s.must(os.MkdirAll(dir, 0o700))
	for _, pointer := range []string{"", "junk", `{"plan":"restore-0123456789abcdef"}`} {
		if pointer != "" {
			s.must(os.WriteFile(filepath.Join(dir, "open.json"), []byte(pointer), 0o600))
		}
		b := &health.Backup{Configured: true}
		b.Upkeep.Plan = openPlan(t.Context(), s.Repo)
		report := health.Examine(health.Input{View: &probe.View{}, Backup: b})
		if strings.Contains(report.NotChecked(), "a plan is open") != (pointer != "") {
			t.Errorf("%q: not checked is %q", pointer, report.NotChecked())
		}
		for _, f := range report.Findings {
			if f.Kind == "plan-open" {
				t.Errorf("%q: got %+v", pointer, f)
			}
		}
	}
}
