package daemon

import (
	"errors"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
)

// TestPageImportedFile: only a file that a person has supplied is shown as imported, with its own date.
func TestPageImportedFile(t *testing.T) {
	ctx, now := t.Context(), time.Now().Truncate(time.Second)
	written := now.Add(-2 * time.Hour)
	for name, c := range map[string]struct {
		cluster  object.ClusterID
		member   string
		imported bool
		want     time.Time
	}{
		"supplied": {repotest.ClusterB, "", true, written},
		"variant":  {repotest.ClusterB, "m2", false, now},
		"survivor": {repotest.ClusterA, "", false, now},
	} {
		r := forge.Must(repo.Open(ctx, newStore(t), "main"))
		repotest.TakeBackup(t, r, object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 5, now.Add(-time.Hour))
		m, data := repotest.NewManifest(object.Timeline{Cluster: c.cluster, Cut: 2}, 9, now)
		m.Source = object.Source{MemberName: c.member}
		history := func() *timeline.History {
			return forge.Must(timeline.ReadHistory(ctx, r, forge.Must(r.Catalog(ctx))))
		}
		file := timeline.Import{
			ID: m.ID, Timeline: m.Timeline, FileTime: written, Rank: timeline.RankSetAside,
		}
		if err := errors.Join(history().NoteImport(ctx, file), r.PutData(ctx, m, repotest.Source(data)),
			r.PutManifest(ctx, m)); err != nil {
			t.Fatal(err)
		}
		f := &checkup.Facts{History: history(), Listing: &backup.Listing{
			AnyMoment: &backup.AnyMoment{}, Backups: []verify.Backup{{ID: m.ID, Time: now}},
		}}
		f.Backup.NewestID = string(m.ID)
		got := pageOf(f, datedCatalog{&repo.Catalog{}, now})
		if p := got.Newest; p.Imported != c.imported || !p.At.Equal(c.want) ||
			got.Snapshots[0].Imported != c.imported {
			t.Errorf("%s: the restore point is %+v, the snapshots are %+v", name, p, got.Snapshots)
		}
	}
}
