package copies

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/backup/replica"
	"etcd-steward/internal/fail"
)

// Lag is what awaits copying.
type Lag struct {
	// Waiting counts the backups and segments.
	Waiting int
	// Since is when the first store received the oldest of them; zero if there is none.
	Since time.Time
}

// At returns how long the oldest object has waited at a time.
func (l Lag) At(now time.Time) time.Duration {
	if l.Waiting == 0 {
		return 0
	}
	return max(0, now.Sub(l.Since))
}

// CheckRelated refuses a repository that is neither empty nor has the identity of the first one. Measure
// and backup.Copy also accept one that shares a backup with it.
func CheckRelated(first, second *repo.Repo) error {
	a, _ := first.Identity()
	b, ok := second.Identity()
	if !ok || a.ClusterID == b.ClusterID && a.Created.Equal(b.Created) {
		return nil
	}
	return fail.Refused(fmt.Errorf("%s is not a copy of %s: it holds the repository of cluster %s (since %s)",
		second.Store(), first.Store(), b.ClusterID, b.Created.Format(time.DateOnly)),
		"give the copy an empty location; if the first store was lost, see docs/backup/copies.md")
}

// Measure counts the objects that the copy lacks, unless it has a later one of the same kind.
// Earlier ones were pruned there, or are damaged, which the copy job reports. Forged ones do not count.
func Measure(ctx context.Context, first, second *repo.Repo) (Lag, error) {
	backlog, err := (&replica.Gauge{Exact: true}).Measure(ctx, first, second)
	return Lag(backlog), err
}
