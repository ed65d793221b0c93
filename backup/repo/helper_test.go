package repo

import (
	"testing"

	"etcd-steward/backup/store"
)

func openRepo(t testing.TB, st store.Store) *Repo {
	t.Helper()
	r, err := Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	return r.TrustingAnybody()
}

func catalog(t testing.TB, r *Repo) *Catalog {
	t.Helper()
	c, err := r.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c
}
