package daemon

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/probe"
)

// compareLive compares the surveyed cluster with the stored history. A daemon that does not record would
// otherwise notice a break only at its next snapshot.
func (c *cluster) compareLive(ctx context.Context, f *checkup.Facts) {
	if c.health == nil {
		return
	}
	live, cause := f.CompareLive(ctx, c.members, c.health.lastView())
	// Yield tells the other masters.
	if err := f.History.Yield(ctx, live, cause, timeline.LiveGrace); errors.Is(err, timeline.ErrStray) {
		f.Backup.Stray = c.host
		c.stray.Store(true)
	}
	c.health.history.Settle(&f.Backup)
}

// historyInDoubt reports whether the store must be read early: to confirm a break that a survey suggests, to
// renew or end an open one, or to find the restore that explains a new cluster ID.
func (c *cluster) historyInDoubt() bool {
	h := c.state.lastHeld()
	age := time.Since(h.backup.Read)
	switch {
	case !c.state.storeWorks():
		return false
	case len(h.backup.Breaks) > 0:
		return age > timeline.LiveGrace/3
	case c.health != nil && c.health.replacedSince(h.backup.Read):
		return true
	case c.health == nil || age < observeBroken:
		return false
	}
	v := c.health.lastView()
	return v != nil && v.At.After(h.backup.Read) && checkup.Contradicts(h.history, v)
}

// awaitsBackups reports whether the store is yet to be searched for the restore that explains a cluster ID.
func (c *cluster) awaitsBackups(v *probe.View) bool {
	return c.state.storeWorks() &&
		(c.health.isNew(v) || c.health.replacedSince(c.state.lastHeld().backup.Read))
}
