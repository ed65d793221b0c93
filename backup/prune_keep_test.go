package backup

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// keepRig is a repository of m1, which has pinned its own key, with a clock that the test moves.
type keepRig struct {
	*rig
	*testing.T
	m1  repotest.Host
	now time.Time
	rev object.Revision
}

// newKeepRig begins in the past, since a store gives its own date to a backup from the future.
func newKeepRig(t *testing.T) *keepRig {
	t.Parallel()
	r := &keepRig{rig: newRig(t), T: t, m1: repotest.NewHost(t, "m1")}
	r.now = time.Now().AddDate(-2, 0, 0).UTC().Truncate(time.Second)
	r.repo.Trusting(r.m1.Policy(r.m1))
	return r
}

func (r *keepRig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// days takes a backup on each of the next days.
func (r *keepRig) days(n int) (all []*object.Manifest) {
	for range n {
		r.now, r.rev = r.now.AddDate(0, 0, 1), r.rev+1
		line := object.Timeline{Cluster: testCluster, Cut: 1}
		all = append(all, repotest.TakeBackup(r.T, r.repo, line, r.rev, r.now))
	}
	return all
}

func (r *keepRig) keep(in *repo.Repo, m *object.Manifest, days int) {
	k := retention.Keep{ID: m.ID, At: r.now, Until: r.now.AddDate(0, 0, days), Note: "before 1.35"}
	r.check(retention.PutKeep(r.Context(), in.Documents(), k))
}

func (r *keepRig) options() PruneOptions {
	return PruneOptions{
		Repo: r.repo, Policy: retention.Policy{Last: 2}, AllowUnverified: "a test", Host: "m1",
		Now: func() time.Time { return r.now },
	}
}

func (r *keepRig) prune(o PruneOptions, want ...object.Revision) *PruneResult {
	r.Helper()
	res, err := Prune(r.Context(), o)
	r.check(err)
	c, err := o.Repo.Catalog(r.Context())
	r.check(err)
	var got []object.Revision
	for _, e := range c.Entries {
		got = append(got, e.Revision)
	}
	if !slices.Equal(got, want) {
		r.Fatalf("on %v: backups of the revisions %v, want %v", r.now, got, want)
	}
	return res
}

func (r *keepRig) keepKeys() []string {
	return slices.DeleteFunc(r.objects(r.T),
		func(key string) bool { return !strings.HasPrefix(key, "coordination/snapshots/") })
}

// TestKeptForAYear: kept backups survive a year of prunes, daily ones in the soak, whatever is written over
// their keeps, and displace no other. They go with their keeps on the day when these end, without
// --allow-large.
func TestKeptForAYear(t *testing.T) {
	r := newKeepRig(t)
	all := r.days(5)
	for _, m := range all[:3] {
		r.keep(r.repo, m, 366)
		r.keep(r.repo, m, 1)
	}
	for i, key := range r.keepKeys() {
		repotest.PutRaw(t, r.repo.Store(), key, []byte(strings.Repeat("{", i)))
	}
	step := 5
	if lab.Soaking() {
		step = 1
	}
	for range 365 / step {
		r.now = r.now.AddDate(0, 0, step-1)
		r.days(1)
		r.prune(r.options(), 1, 2, 3, r.rev-1, r.rev)
		r.check(retention.PrunePlansOf(r.repo).Expire(t.Context(), r.now))
	}
	r.days(1)
	r.prune(r.options(), r.rev-1, r.rev)
	if left := r.keepKeys(); len(left) > 0 {
		t.Errorf("keeps without a backup: %v", left)
	}
}

// TestReleased: old backups go with the next prune, which does not take them for a mistyped policy.
func TestReleased(t *testing.T) {
	r := newKeepRig(t)
	all := r.days(6)
	for _, m := range all[:4] {
		r.keep(r.repo, m, 90)
	}
	r.now = r.now.AddDate(0, 0, 30)
	r.prune(r.options(), 1, 2, 3, 4, 5, 6)
	for _, m := range all[:3] {
		for _, want := range []bool{true, false} {
			had, err := retention.ReleaseKeeps(t.Context(), r.repo.Documents(), m.ID, r.now)
			if had != want || err != nil {
				t.Errorf("released: %t, %v, want %t", had, err, want)
			}
		}
	}
	r.prune(r.options(), 4, 5, 6)
}

// TestKeptOnEveryPath tries each way in which a prune removes the objects of a snapshot.
func TestKeptOnEveryPath(t *testing.T) {
	for name, try := range map[string]func(r *keepRig, old *object.Manifest){
		"a dry run": func(r *keepRig, old *object.Manifest) {
			r.keep(r.repo, old, 90)
			o := r.options()
			o.DryRun = true
			res := r.prune(o, 1, 2, 3, 4)
			if len(res.Remove) != 1 || !strings.HasPrefix(res.Keep[0].Why[0], "kept until ") {
				r.Errorf("%+v", res)
			}
		},
		"a full store": func(r *keepRig, old *object.Manifest) {
			r.keep(r.repo, old, 90)
			full, err := repo.Open(r.Context(), fullStore{r.st, store.NoSpace}, "main")
			r.check(err)
			o := r.options()
			o.Repo = full.Trusting(r.repo.Trust())
			r.prune(o, 1, 3, 4)
		},
		"kept while the prune asks": func(r *keepRig, old *object.Manifest) {
			o := r.options()
			o.Confirm = func(*PruneResult) error { r.keep(r.repo, old, 90); return nil }
			if res := r.prune(o, 1, 3, 4); len(res.Left) != 1 {
				r.Errorf("%+v", res)
			}
		},
		"a stored plan": func(r *keepRig, old *object.Manifest) {
			c, err := r.repo.Catalog(r.Context())
			r.check(err)
			plans, newest := retention.PrunePlansOf(r.repo), c.Entries[3]
			p := plans.New(r.now, "m1", "last 2", []retention.Removal{retention.RemovalOf(c.Entries[0], "old")},
				[]retention.KeptBackup{{ID: newest.ID, Timeline: newest.Timeline, Revision: newest.Revision}})
			r.check(plans.Put(r.Context(), p))
			r.keep(r.repo, old, 90)
			_, err = plans.Execute(r.Context(), p, retention.ExecuteOptions{Now: r.now})
			r.check(err)
			r.prune(r.options(), 1, 3, 4)
		},
		"a lost manifest": func(r *keepRig, old *object.Manifest) {
			r.now = time.Now().AddDate(0, 0, 2)
			r.keep(r.repo, old, 90)
			long := time.Now().AddDate(0, 0, -2)
			r.check(errors.Join(os.Remove(r.file(object.ManifestKey(old.Timeline, 1, old.ID))),
				os.Chtimes(r.file(old.Object.Key), long, long)))
			if res := r.prune(r.options(), 1, 3, 4); len(res.Remove) != 1 {
				r.Errorf("%+v", res)
			}
		},
		"a copy": func(r *keepRig, old *object.Manifest) {
			r.keep(r.repo, old, 5000)
			repotest.PutRaw(r.T, r.repo.Store(), r.keepKeys()[0], []byte("overwritten"))
			to, err := repo.Open(r.Context(), repotest.StoreOf(r.T), "main")
			r.check(err)
			o := r.options()
			o.Repo = to.Trusting(r.repo.Trust())
			for range 2 {
				_, err = Copy(r.Context(), CopyOptions{From: r.repo, To: to})
				r.check(err)
				r.prune(o, 1, 3, 4)
			}
		},
		"a stranger's keep": func(r *keepRig, old *object.Manifest) {
			r.keep(r.open(r.T).Trusting(repotest.NewHost(r.T, "x").Policy()), old, 90)
			r.prune(r.options(), 3, 4)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKeepRig(t)
			try(r, r.days(4)[0])
		})
	}
}

// TestKeptFile: a keep outlasts the 30 days of a file from an imported directory.
func TestKeptFile(t *testing.T) {
	r := newBreakRig(t)
	r.archiveFile(400)
	for range 2 {
		r.write("live", 0)
		create(t, r.o)
	}
	c, err := r.o.Repo.Catalog(t.Context())
	r.check(err)
	now, signing := time.Now(), repo.Through(r.o.Repo, r.o.Repo.Store())
	k := retention.Keep{ID: timeline.ArchiveOf(c).Backups()[0].ID, At: now, Until: now.AddDate(0, 0, 90)}
	r.check(retention.PutKeep(t.Context(), signing.Trusting(repotest.NewHost(t, "m1").Policy()).Documents(), k))
	for removed, days := range []int{89, 91} {
		res, err := Prune(t.Context(), PruneOptions{
			Repo: r.o.Repo, Policy: retention.Policy{Last: 2}, AllowUnverified: "test", Host: "h",
			Now: func() time.Time { return now.AddDate(0, 0, days) },
		})
		if err != nil || len(res.Remove) != removed || res.Removed != removed {
			t.Errorf("after %d days: %+v, %v", days, res, err)
		}
	}
}
