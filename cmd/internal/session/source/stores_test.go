package source

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/term"
)

func repoWith(t *testing.T, ages ...time.Duration) *repo.Repo {
	t.Helper()
	r, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	if err == nil {
		err = r.Admit(t.Context(), repotest.ClusterA, repotest.Day)
	}
	if err != nil {
		t.Fatal(err)
	}
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	for _, age := range ages {
		repotest.TakeBackup(t, r, line, 10, time.Now().Add(-age))
	}
	return r
}

func TestSurvey(t *testing.T) {
	repos := map[string]*repo.Repo{
		"empty": repoWith(t), "old": repoWith(t, time.Hour), "new": repoWith(t, time.Minute),
	}
	errs := map[string]error{"down": copies.ErrSilent, "denied": errors.New("wrong keys")}
	for _, c := range []struct {
		first, copies, want, skipped string
		err                          error
	}{
		{first: "old", copies: "new"},
		{first: "old", copies: "empty down", skipped: "down"},
		{first: "denied", copies: "new"},
		{first: "empty", copies: "new old", want: "new"},
		{first: "empty", copies: "down", skipped: "down"},
		{first: "down", copies: "old empty new", want: "new", skipped: "empty"},
		{first: "down", copies: "denied", skipped: "denied", err: copies.ErrSilent},
	} {
		skipped := ""
		got, err := stores{
			copies: strings.Fields(c.copies),
			note:   func(_ string, a ...any) { skipped += a[0].(term.Warning).Values[0].(string) },
			open: func(_ context.Context, name string) (*repo.Repo, error) {
				if name == copies.First {
					name = c.first
				}
				return repos[name], errs[name]
			},
		}.survey(t.Context())
		if cmp.Or(got.copy, &listedCopy{}).name != c.want || skipped != c.skipped || !errors.Is(err, c.err) ||
			copies.Down(got.why) != (c.first == "down") {
			t.Errorf("%+v: got %+v, %v; skipped %q", c, got, err, skipped)
		}
	}
}

// TestSilentCopies: copies that hang, even in the kernel, together delay a restore by seconds.
func TestSilentCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, hang, warned := repoWith(t, time.Hour), make(chan struct{}), 0
		defer close(hang)
		began := time.Now()
		_, err := stores{
			copies: []string{"second", "third"}, note: func(string, ...any) { warned++ },
			open: func(_ context.Context, name string) (*repo.Repo, error) {
				if name == copies.First {
					return first, nil
				}
				<-hang
				return nil, copies.ErrSilent
			},
		}.survey(t.Context())
		if took := time.Since(began); err != nil || warned != 2 || took > 6*time.Second {
			t.Errorf("%v and %d warnings after %s", err, warned, took)
		}
	})
}

// TestWayBack: if a snapshot has lost its keys without a new revision, that revision alone is no way back.
func TestWayBack(t *testing.T) {
	ctx, r := t.Context(), repoWith(t)
	var ids []object.SnapshotID
	for i, keys := range []int64{1000, 2} {
		m, data := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 4000,
			time.Now().Add(time.Duration(i-2)*time.Hour))
		m.Database.Keys, ids = keys, append(ids, m.ID)
		forge.Must(0, errors.Join(r.PutData(ctx, m, repotest.Source(data)), r.PutManifest(ctx, m)))
	}
	inv, view := forge.Must(timeline.TakeInventory(ctx, r)), backup.ViewOptions{Repo: r}
	at := forge.Must(point.Locate(ctx, r, point.Point{}, point.Options{}))
	got, needsID := wayBack(ctx, inv, at, forge.Must(checkup.FindKeyDrop(ctx, at, view)).Before)
	if !needsID || got.Snapshot != ids[0] || got.Revision != 4000 {
		t.Errorf("got %+v, %v; want revision 4000 of %s", got, needsID, ids[0])
	}
	at = forge.Must(point.Locate(ctx, r, point.Point{ID: ids[0], Revision: 4000}, point.Options{}))
	if d := forge.Must(checkup.FindKeyDrop(ctx, at, view)); d != nil {
		t.Errorf("the way back has a drop too: %+v", d)
	}
}
