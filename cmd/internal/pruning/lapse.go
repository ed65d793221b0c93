package pruning

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/term"
)

// A Lapse says that nothing applies the retention policy, so that the store grows without bound.
type Lapse struct {
	Why, Next string
	// Backups and Segments should have been removed by now. A new repository has none yet.
	Backups, Segments int
}

// overdueMax is how many objects may stay for reasons that a listing does not show.
const overdueMax = 2

// Check returns nil if a prune has applied its policy lately, or none was needed yet. It reads no manifest.
func Check(ctx context.Context, r *repo.Repo, c *repo.Catalog, cfg *config.Config, cl *config.Cluster,
	now time.Time,
) (*Lapse, error) {
	grace := cmp.Or(2*cl.Schedules().Prune.MaxInterval(now), retention.PruneGap)
	since := now.Add(-max(grace, retention.PruneGap)) // another machine may prune weekly
	applied, err := readNote(ctx, r, appliedKey, now)
	if err != nil || applied.After(since) {
		return nil, err
	}
	denied, err := readNote(ctx, r, deniedKey, now)
	if err != nil {
		return nil, err
	}
	keeps, err := retention.ListKeeps(ctx, r.Documents(), "")
	if err != nil {
		return nil, err
	}
	l := countOverdue(c, cl, keeps.Ends(r.Documents()),
		now.Add(-grace).AddDate(0, 0, -cfg.S3.ObjectLock.Days))
	if cl.Prune.Host == "" {
		refused, err := readNote(ctx, r, unnamedKey, now)
		if err != nil {
			return nil, err
		}
		if refused.After(since) {
			l.Why = "nothing prunes: the store has no conditional writes, and prune.host is not set"
			l.Next = nameOneHost().String()
			return &l, nil
		}
	}
	overdue := l.Backups+l.Segments > overdueMax
	if !overdue && !denied.After(since) {
		return nil, nil
	}
	why, next := advise(r, cfg, cl, denied.After(since), applied)
	l.Why, l.Next = why, next.String()
	if overdue {
		l.Why += fmt.Sprintf("; %s and %s are overdue", term.Counted(l.Backups, "backup", "backups"),
			term.Counted(l.Segments, "segment", "segments"))
	}
	return &l, nil
}

// countOverdue counts what a prune would have removed at a time, if every backup had counted.
func countOverdue(c *repo.Catalog, cl *config.Cluster, keptUntil map[object.SnapshotID]time.Time,
	then time.Time,
) (l Lapse) {
	var items []retention.Item
	for _, e := range c.Backups() {
		if !e.Time().After(then) {
			items = append(items, retention.Item{
				ID: e.ID, Time: e.Time(), Timeline: e.Timeline, Revision: e.Revision, Compact: e.Revision,
				Good: true, Counts: true, KeptUntil: keptUntil[e.ID],
			})
		}
	}
	ds := retention.Apply(cl.Policy(), items, then, cl.Location())
	for _, d := range retention.Moments(cl.Policy(), ds, c.Segments, then) {
		if !d.Keep {
			l.Segments += repo.CountSegments(d.Segment)
		}
	}
	for _, d := range ds {
		if !d.Keep {
			l.Backups++
		}
	}
	return l
}
