package daemon

import (
	"slices"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/term"
)

// storeOutage returns nil unless the store fails, and nothing is known to have reached it since it began to.
// A listing can fail while uploads work.
func (c *clusterState) storeOutage() *health.Outage {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.storeErr == nil {
		return nil
	}
	known := []time.Time{c.held.backup.Newest, c.held.backup.Through}
	if c.changes != nil {
		known = append(known, c.changes.lastStored())
	}
	o := &health.Outage{
		Since: slices.MaxFunc(known, time.Time.Compare).UTC(), Error: term.Clean(c.storeErr.Error()),
		Next: hintOf(c.storeErr),
	}
	switch {
	case o.Since.After(c.firstErr):
		return nil
	case o.Since.IsZero():
		o.Since, o.AtLeast = c.firstErr.UTC(), true
	}
	return o
}

// lastStored returns when this recorder, or the one whose mark it has read, last stored something. A
// mark is written only once a minute, so a recent one stands for the moment at which it was read.
func (c *changesState) lastStored() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.mark == nil || !c.mark.Time.After(c.uploaded) || c.mark.Time.After(wallNow().Add(maxSkew)):
		return c.uploaded
	case c.markRead.Sub(c.mark.Time) < c.limit && c.markRead.Sub(c.uploaded) > c.limit:
		return c.markRead
	}
	return c.mark.Time
}
