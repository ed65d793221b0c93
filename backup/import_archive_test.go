package backup

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
)

// archiveFile imports etcd's present data as a file of some days ago.
func (r *breakRig) archiveFile(days int) {
	ctx := r.Context()
	f, err := foreign.Open(ctx, r.save(), foreign.Options{})
	r.check(err)
	defer f.Close()
	r.check(f.Seal(ctx, foreign.AcceptHashed))
	c, err := r.o.Repo.Catalog(ctx)
	r.check(err)
	a, err := timeline.ReadArchive(ctx, r.o.Repo, c)
	r.check(err)
	o := ImportOptions{Repo: r.o.Repo, Recipients: r.o.Spool.Recipients, Scratch: r.TempDir()}
	facts := crondir.FileFacts{Time: time.Now().AddDate(0, 0, -days), Basis: crondir.ByName}
	o.Addition = &Addition{Archive: a, File: f, Facts: facts}
	_, err = Import(ctx, o)
	r.check(err)
}

// TestArchiveRetention: files stay for 30 days and then by their own dates, and replace no backup. Their end
// is no unusually large prune.
func TestArchiveRetention(t *testing.T) {
	r := newBreakRig(t)
	for _, days := range []int{400, 300, 200, 150, 100, 50} { // revisions 2 to 7
		r.write("old", 0)
		r.archiveFile(days)
	}
	for range 2 { // 8 and 9
		r.write("live", 0)
		create(t, r.o)
	}
	r.write("newer", 0)
	r.archiveFile(0) // 10
	r.want(0, "live")
	for _, c := range []struct {
		days int
		kept string
	}{{29, "[2 3 4 5 6 7 8 9 10]"}, {31, "[6 7 8 9 10]"}} {
		res, err := Prune(t.Context(), PruneOptions{
			Repo: r.o.Repo, Policy: retention.Policy{Last: 2, Monthly: 3}, AllowUnverified: "test", Host: "h",
			Now: func() time.Time { return time.Now().AddDate(0, 0, c.days) },
		})
		r.check(err)
		var revs []object.Revision
		for _, f := range res.Keep {
			revs = append(revs, f.Revision)
		}
		slices.Sort(revs)
		if fmt.Sprint(revs) != c.kept || res.Removed != 9-len(revs) {
			t.Errorf("after %d days, %d were removed and %v kept, want %s", c.days, res.Removed, revs, c.kept)
		}
	}
	r.want(0, "live")
}
