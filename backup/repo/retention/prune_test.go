package retention

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/fail"
)

// pruneRig has five backups, an abandoned upload and the mark of an old plan. The plan removes the first
// three backups and the upload.
type pruneRig struct {
	st      store.Store
	r       *repo.Repo
	backups []*object.Manifest
	upload  *object.Manifest
	plan    *PrunePlan
}

func newPruneRig(t *testing.T, st store.Store) *pruneRig {
	t.Helper()
	p := &pruneRig{st: st, r: openRepo(t, st)}
	tl := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	if err := p.r.Admit(t.Context(), repotest.ClusterA, repotest.Day); err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		m := repotest.TakeBackup(t, p.r, tl, object.Revision(10+i),
			repotest.Day.Add(time.Duration(i)*time.Hour))
		p.backups = append(p.backups, m)
		if err := p.r.Marks().PutVerification(t.Context(), coord.Verification{
			ID: m.ID, Level: coord.LevelBytes, OK: true,
			At: repotest.Day, Host: "h",
		}); err != nil {
			t.Fatal(err)
		}
	}
	var data []byte
	p.upload, data = repotest.NewManifest(tl, 12, repotest.Day.Add(90*time.Minute))
	if err := p.r.PutData(t.Context(), p.upload, repotest.Source(data)); err != nil {
		t.Fatal(err)
	}
	c := catalog(t, p.r)
	var remove []Removal
	var keep []KeptBackup
	for _, e := range c.Entries {
		switch {
		case !e.Complete():
			remove = append(remove, RemovalOf(e, "an upload that never ended"))
		case len(remove) < 4 && e.Revision < 13:
			remove = append(remove, RemovalOf(e, "no rule keeps it"))
		default:
			keep = append(keep, KeptBackup{
				ID: e.ID, Timeline: e.Timeline, Revision: e.Revision,
				Why: []string{"last 2"},
			})
		}
	}
	p.plan = PrunePlansOf(p.r).New(repotest.Day, "m1", "last 2", remove, keep)
	return p
}

func (p *pruneRig) put(t *testing.T) {
	t.Helper()
	if err := PrunePlansOf(p.r).Put(t.Context(), p.plan); err != nil {
		t.Fatal(err)
	}
}

// checkDone checks that all objects of the plan are removed, and the other backups complete.
func (p *pruneRig) checkDone(t *testing.T) {
	t.Helper()
	r := openRepo(t, p.st)
	c := catalog(t, r)
	if n := len(c.Backups()); n != 2 || len(c.Entries) != 2 || len(c.Verified) != 2 {
		t.Fatalf("%d backups, %d entries, %d marks are left, want 2 of each", n, len(c.Entries),
			len(c.Verified))
	}
	for i, e := range c.Backups() {
		if m, err := r.Manifest(t.Context(), e); err != nil || m.ID != p.backups[3+i].ID {
			t.Fatalf("remaining backups: %v, %v", m, err)
		}
	}
}

func TestExecute(t *testing.T) {
	st, _ := repotest.FileStore(t)
	p := newPruneRig(t, st)
	if _, err := PrunePlansOf(p.r).Execute(t.Context(), p.plan, ExecuteOptions{}); err == nil {
		t.Fatal("a plan that is not stored was executed")
	}
	if n := len(catalog(t, p.r).Backups()); n != 5 {
		t.Fatalf("%d backups, want all 5: the plan was not stored", n)
	}
	p.put(t)
	if err := PrunePlansOf(p.r).Put(t.Context(), p.plan); !errors.Is(err, store.Exists) {
		t.Errorf("the plan again: %v, want %v", err, store.Exists)
	}
	stored, err := PrunePlansOf(p.r).Read(t.Context(), p.plan.ID)
	if diff := cmp.Diff(p.plan, stored); err != nil || diff != "" {
		t.Fatalf("%v\n%s", err, diff)
	}
	changed := *p.plan
	changed.Keep = nil
	if _, err := PrunePlansOf(p.r).Execute(t.Context(), &changed, ExecuteOptions{}); err == nil {
		t.Fatal("another plan than the stored one was executed")
	}
	var reported []object.SnapshotID
	got, err := PrunePlansOf(p.r).Execute(t.Context(), p.plan,
		ExecuteOptions{Now: repotest.Day, Report: func(r Removed) { reported = append(reported, r.ID) }})
	want := Pruned{Plan: p.plan.ID, Finished: repotest.Day, Gone: 4, Bytes: planBytes(p.plan)}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Fatalf("%v\n%s", err, diff)
	}
	if len(reported) != 4 {
		t.Errorf("reported %v", reported)
	}
	p.checkDone(t)
	if open, err := PrunePlansOf(p.r).Unfinished(t.Context()); err != nil || open != nil {
		t.Errorf("unfinished plans: %v, %v", open, err)
	}
	if !repotest.Exists(t, p.r.Store(), object.PlanKey(p.plan.ID)) {
		t.Error("the plan was removed: it has the reasons of the removals")
	}
}

func planBytes(p *PrunePlan) (n int64) {
	for _, rm := range p.Remove {
		n += rm.Bytes
	}
	return n
}

// A prune that dies at any operation is resumed: what had begun is ended, what had not begun is left to a new
// plan. At no moment is there a manifest whose data is gone.
func TestExecuteDies(t *testing.T) {
	template, from := repotest.FileStore(t)
	rig := newPruneRig(t, template)
	rig.put(t)
	for at := 0; ; at++ {
		st, dir := repotest.FileStore(t)
		if err := os.CopyFS(filepath.Join(dir, "main"), os.DirFS(filepath.Join(from, "main"))); err != nil {
			t.Fatal(err)
		}
		p := &pruneRig{st: st, r: openRepo(t, st), backups: rig.backups, upload: rig.upload, plan: rig.plan}
		n := 0
		hooks := storetest.Hooks{Before: func(_ context.Context, op, key string) error {
			if n++; n > at && at%2 == 0 {
				return storetest.DeadError(op, key)
			}
			return nil
		}, After: func(_ context.Context, op, key string) error {
			if n > at && at%2 == 1 { // the response is lost instead
				return storetest.DeadError(op, key)
			}
			return nil
		}}
		dying, err := repo.OpenLater(storetest.WithHooks(st, hooks), "main")
		if err != nil {
			t.Fatal(err)
		}
		_, err = PrunePlansOf(dying).Execute(t.Context(), p.plan, ExecuteOptions{Now: repotest.Day})
		if err == nil {
			if at < 20 {
				t.Fatalf("a prune of %d operations", at)
			}
			p.checkDone(t)
			return
		}
		c := catalog(t, p.r)
		if len(c.MissingData()) > 0 {
			t.Fatalf("death after %d operations: %+v have lost their data", at, c.MissingData())
		}
		before := len(c.Backups())
		open, err := PrunePlansOf(p.r).Unfinished(t.Context())
		if err != nil || len(open) > 1 {
			t.Fatalf("death after %d operations: unfinished %v, %v", at, open, err)
		}
		for _, plan := range open {
			if _, err := PrunePlansOf(p.r).Execute(t.Context(), plan,
				ExecuteOptions{Now: repotest.Day, BegunOnly: true}); err != nil {
				t.Fatal(err)
			}
			c := catalog(t, p.r)
			if len(c.Backups()) != before || len(c.Unfinished()) > 0 {
				t.Fatalf("death after %d operations, resumed: %d backups of %d, %d half removed", at,
					len(c.Backups()), before, len(c.Unfinished()))
			}
		}
		if open, err := PrunePlansOf(p.r).Unfinished(t.Context()); err != nil || open != nil {
			t.Fatalf("resumed plans are still unfinished: %v, %v", open, err)
		}
		// The whole plan can also be executed again.
		for range 2 {
			if _, err := PrunePlansOf(p.r).Execute(t.Context(), p.plan,
				ExecuteOptions{Now: repotest.Day}); err != nil {
				t.Fatal(err)
			}
		}
		p.checkDone(t)
	}
}

// The janitor role of docs/reference/security.md may read documents, but not read or look at data.
func TestExecuteAsJanitor(t *testing.T) {
	st, _ := repotest.FileStore(t)
	p := newPruneRig(t, st)
	p.put(t)
	janitor := openRepo(t, storetest.WithHooks(st,
		storetest.Hooks{Before: func(_ context.Context, op, key string) error {
			if (op == "get" || op == "head") && strings.Contains(key, ".db.zst") {
				return &store.Error{Op: op, Key: key, Kind: store.Denied}
			}
			return nil
		}}))
	got, err := PrunePlansOf(janitor).Execute(t.Context(), p.plan, ExecuteOptions{Now: repotest.Day})
	if err != nil || got.Gone != 4 {
		t.Fatalf("%+v, %v; want 4 gone", got, err)
	}
	p.checkDone(t)
	if err := st.Delete(t.Context(), "main/"+p.backups[4].Object.Key); err != nil {
		t.Fatal(err)
	}
	gone := repo.Entry{
		Timeline: p.backups[4].Timeline, Revision: p.backups[4].Database.Revision,
		ID: p.backups[4].ID,
	}
	if _, err := janitor.Manifest(t.Context(), gone); !errors.Is(err, repo.ErrNoData) {
		t.Errorf("missing data, as janitor: %v, want %v", err, repo.ErrNoData)
	}
}

// What is not as the plan expects stays.
func TestExecuteSpares(t *testing.T) {
	st, _ := repotest.FileStore(t)
	p := newPruneRig(t, st)
	p.put(t)
	// The upload was finished, one manifest is damaged, and one has a newer format.
	if err := p.r.PutManifest(t.Context(), p.upload); err != nil {
		t.Fatal(err)
	}
	damaged, newer := p.backups[0], p.backups[1]
	repotest.PutRaw(t, p.r.Store(), object.ManifestKey(damaged.Timeline, 10, damaged.ID), []byte("{}"))
	doc, err := object.Seal("snapshot", 2, newer)
	if err != nil {
		t.Fatal(err)
	}
	repotest.PutRaw(t, p.r.Store(), object.ManifestKey(newer.Timeline, 11, newer.ID), doc)
	got, err := PrunePlansOf(p.r).Execute(t.Context(), p.plan, ExecuteOptions{Now: repotest.Day})
	if err != nil || got.Gone != 1 || len(got.Left) != 3 {
		t.Fatalf("%+v, %v; want 1 gone, 3 left", got, err)
	}
	for _, left := range got.Left {
		if left.Kept == "" || left.Gone {
			t.Errorf("left without a reason: %+v", left)
		}
	}
	for _, m := range []*object.Manifest{p.upload, damaged, newer} {
		if !repotest.Exists(t, p.r.Store(), m.Object.Key) {
			t.Errorf("the data of %s is gone", m.ID)
		}
	}
}

// Nothing is removed when what should remain does not exist.
func TestExecuteWithoutAnchor(t *testing.T) {
	st, _ := repotest.FileStore(t)
	p := newPruneRig(t, st)
	p.put(t)
	for _, m := range p.backups[3:] {
		if err := p.r.Store().Delete(t.Context(), m.Object.Key); err != nil {
			t.Fatal(err)
		}
	}
	_, err := PrunePlansOf(p.r).Execute(t.Context(), p.plan, ExecuteOptions{Now: repotest.Day})
	if fail.ExitCode(err) != fail.Unsafe || !errors.Is(err, repo.ErrNoData) {
		t.Fatalf("%v, want it refused", err)
	}
	if n := len(catalog(t, p.r).Backups()); n != 3 {
		t.Fatalf("%d backups are left, want the 3 that should have gone", n)
	}
}

// On S3, locked backups are reported with the day on which they can go, and stay whole; unlocked ones go.
func TestExecuteLocked(t *testing.T) {
	s3 := lab.StartS3(t, lab.S3Options{ObjectLock: true})
	plainConfig, lockConfig := s3.StoreConfig(), s3.StoreConfig()
	lockConfig.S3.ObjectLock = store.ObjectLock{Mode: "governance", Days: 3}
	plain, err := store.Open(t.Context(), plainConfig)
	if err != nil {
		t.Fatal(err)
	}
	locking, err := store.Open(t.Context(), lockConfig)
	if err != nil {
		t.Fatal(err)
	}
	p := newPruneRig(t, plain)
	tl := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	locked := repotest.TakeBackup(t, openRepo(t, locking), tl, 9, repotest.Day.Add(-time.Hour))
	if until := time.Until(locked.RetainUntil); until < 47*time.Hour || until > 73*time.Hour {
		t.Fatalf("the manifest says that it is locked until %v", locked.RetainUntil)
	}
	// Only the store knows the lock of this one.
	unaware, data := repotest.NewManifest(tl, 8, repotest.Day.Add(-2*time.Hour))
	if err := openRepo(t, locking).PutData(t.Context(), unaware, repotest.Source(data)); err != nil {
		t.Fatal(err)
	}
	unaware.RetainUntil = time.Time{}
	if err := p.r.PutManifest(t.Context(), unaware); err != nil {
		t.Fatal(err)
	}
	for _, m := range []*object.Manifest{locked, unaware} {
		e, _ := catalog(t, p.r).Find(m.ID)
		p.plan.Remove = append([]Removal{RemovalOf(e, "no rule keeps it")}, p.plan.Remove...)
	}
	p.put(t)
	got, err := PrunePlansOf(p.r).Execute(t.Context(), p.plan, ExecuteOptions{})
	if err != nil || got.Gone != 4 || len(got.Left) != 2 {
		t.Fatalf("%+v, %v; want 4 gone, 2 left", got, err)
	}
	for _, left := range got.Left {
		if !left.LockedUntil.After(time.Now().Add(47*time.Hour)) || left.Kept == "" {
			t.Errorf("left: %+v", left)
		}
	}
	c := catalog(t, p.r)
	for _, m := range []*object.Manifest{locked, unaware} {
		if e, ok := c.Find(m.ID); !ok || !e.Complete() {
			t.Errorf("locked backup %s is no longer complete", m.ID)
		}
	}
	// The store decides, also if this clock is wrong.
	got, err = PrunePlansOf(p.r).Execute(t.Context(), p.plan,
		ExecuteOptions{Now: time.Now().Add(80 * time.Hour)})
	if err != nil || len(got.Left) != 2 || got.Left[0].LockedUntil.IsZero() {
		t.Fatalf("%+v, %v; want 2 left", got, err)
	}
	for _, m := range []*object.Manifest{locked, unaware} {
		if !repotest.Exists(t, p.r.Store(), m.Object.Key) {
			t.Errorf("the locked data of %s is gone", m.ID)
		}
	}
	if e, ok := catalog(t, p.r).Find(locked.ID); !ok || !e.Complete() {
		t.Errorf("backup %s, whose manifest is locked too, is no longer complete", locked.ID)
	}
}

func openRepo(t testing.TB, st store.Store) *repo.Repo {
	t.Helper()
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func catalog(t testing.TB, r *repo.Repo) *repo.Catalog {
	t.Helper()
	c, err := r.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c
}
