package fallback

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/repotest"
)

func repoWith(t *testing.T, ages ...time.Duration) *repo.Repo {
	t.Helper()
	r, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	if err == nil {
		err = r.Admit(t.Context(), repotest.ClusterA, time.Now())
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

func TestChoose(t *testing.T) {
	repos := map[string]*repo.Repo{
		"empty": repoWith(t), "old": repoWith(t, time.Hour), "new": repoWith(t, time.Minute),
	}
	errs := map[string]error{"down": copies.ErrSilent, "denied": errors.New("wrong keys")}
	for _, c := range []struct {
		first, copies, want, skipped string
		err                          error
	}{
		{first: "old", copies: "new"},
		{first: "denied", copies: "new"},
		{first: "empty", copies: "new old", want: "new"},
		{first: "empty", copies: "down", skipped: "down"},
		{first: "down", copies: "old empty new", want: "new", skipped: "empty"},
		{first: "down", copies: "denied", skipped: "denied", err: copies.ErrSilent},
	} {
		skipped := ""
		got, err := Choose(t.Context(), Request{
			Copies: strings.Fields(c.copies), Skipped: func(name string, _ error) { skipped += name },
			Open: func(_ context.Context, name string) (*repo.Repo, error) {
				if name == copies.First {
					name = c.first
				}
				return repos[name], errs[name]
			},
		})
		if got.Copy != c.want || skipped != c.skipped || !errors.Is(err, c.err) ||
			got.FirstDown != (c.first == "down" && c.want != "") {
			t.Errorf("%+v: got %+v, %v; skipped %q", c, got, err, skipped)
		}
	}
}
