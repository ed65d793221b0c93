package backup

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/retention"
)

// TestPruneClockAhead checks that a host whose clock is two days ahead does not remove a running upload. Its
// manifest would follow, and announce a backup without data.
func TestPruneClockAhead(t *testing.T) {
	r, now := newRig(t), time.Now()
	r.hours(t, 2, now)
	running := r.unfinished(t, now, now)
	r.unfinished(t, now.Add(-26*time.Hour), now.Add(-25*time.Hour))
	if _, err := Prune(t.Context(), PruneOptions{
		Repo: r.repo, Policy: retention.Policy{Last: 2}, Host: "h",
		Now: func() time.Time { return now.Add(48 * time.Hour) },
	}); err != nil {
		t.Fatal(err)
	}
	if left := r.listed(t).Unfinished; len(left) != 1 || left[0].ID != running {
		t.Errorf("unfinished: %+v, want only %s", left, running)
	}
}
