package coord_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// TestDaemons checks the reports of failing jobs. Invalid and oversized ones are ignored.
func TestDaemons(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	job := coord.FailingJob{Job: "snapshot", Since: now, Reason: "permission", Error: "no"}
	for _, host := range []string{"m1", "m1", "m2"} {
		if err := r.Marks().PutDaemon(t.Context(),
			coord.Daemon{Host: host, At: now, Failing: []coord.FailingJob{job}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Marks().PutDaemon(t.Context(), coord.Daemon{Host: "../../x", At: now}); err == nil {
		t.Error("PutDaemon accepts a path as the host name")
	}
	long, odd := job, job
	long.Error, odd.Reason = strings.Repeat("x", 500), "type: rm -rf /"
	for name, d := range map[string]coord.Daemon{
		"a-other-host": {Host: "m2", At: now, Failing: []coord.FailingJob{job}},
		"a-long":       {Host: "a-long", At: now, Failing: []coord.FailingJob{long}},
		"a-odd":        {Host: "a-odd", At: now, Failing: []coord.FailingJob{odd}},
		"a-many":       {Host: "a-many", At: now, Failing: make([]coord.FailingJob, 500)},
	} {
		doc, err := object.Seal("daemon", 1, d)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Documents().Write(t.Context(), "coordination/daemons/"+name+".json", doc,
			store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Documents().Write(t.Context(), "coordination/daemons/"+"a-garbage.json", []byte("{}"),
		store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	all, err := r.Marks().Daemons(t.Context())
	if got := fmt.Sprint(all, err); len(all) != 2 || all[0].Host != "m1" || all[1].Host != "m2" ||
		all[1].Failing[0] != job {
		t.Errorf("got %s", got)
	}
}
