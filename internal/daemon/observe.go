package daemon

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
)

// observe reads the repository regularly and after every attempt, until loop ends. So metrics survive a
// restart and are the same on every master.
func (c *cluster) observe(loop context.Context) {
	every := min(max(c.maxAge/8, beatEvery), 5*time.Minute)
	if c.maxAge == 0 {
		every = 5 * time.Minute
	}
	var newest *manifest.Manifest
	findings := &publisher{cluster: c}
	for due := time.Now(); loop.Err() == nil; {
		c.pulse.beat(c.id("store"))
		if !time.Now().Before(due) {
			var err error
			began := time.Now()
			if newest, err = c.observeOnce(loop, newest); err != nil && loop.Err() == nil {
				c.storeFailed(err)
			}
			c.shareJobs(loop)
			c.readPause(loop, pauseLimit)
			due = time.Now().Add(every)
			// The recorder fixes the log soon, and a short outage must not last long enough to be announced.
			if err != nil {
				due = time.Now().Add(min(every, observeBroken))
			} else if c.changes != nil && c.changes.isBroken() { // a long log has many signatures to check
				due = time.Now().Add(min(every, max(observeBroken, 4*time.Since(began))))
			}
		}
		findings.publishIfDue(loop, time.Now())
		select {
		case <-loop.Done():
		case <-time.After(min(time.Until(due), beatEvery)):
		case <-c.wake:
			due = time.Now()
		}
	}
}

// observeBroken is the interval while the store cannot be read or the change log's end cannot be restored.
const observeBroken = 15 * time.Second

// observeLimit is shorter than staleAfter.
const observeLimit = 30 * time.Second

// observeOnce lists the repository and reads the manifest of the newest backup, if that is a new one.
func (c *cluster) observeOnce(loop context.Context, last *manifest.Manifest) (*manifest.Manifest, error) {
	ctx, cancel := repo.WithListTimeout(loop, observeLimit)
	defer cancel()
	defer c.pulse.beatDuring(ctx, c.id("store"))()
	c.applySigners(ctx)
	began := time.Now()
	catalog, err := c.repo.FoldedCatalog(ctx)
	if err != nil {
		return last, err
	}
	defer c.shown.offer(catalog, began)
	backups := catalog.Backups()
	if c.changes != nil {
		c.removeMetDemands(ctx, catalog)
		c.readMark(ctx, c.repo.Repo)
		c.changes.setCatalog(repo.WithoutForgedSegments(c.repo.Repo, catalog))
	}
	h := holding{
		backups: len(backups), unfinished: len(catalog.Unfinished()), objects: catalog.Objects,
		bytes: catalog.Bytes,
	}
	if len(backups) > 0 {
		if h.newest, err = c.repo.newest(ctx, backups, last); err != nil {
			return last, fmt.Errorf("newest backup: %w", err)
		}
		if c.changes != nil && h.newest != nil {
			c.changes.proveAfter(h.newest.ID) // the change log must lead to this snapshot
		}
	}
	for i := len(backups) - 1; i >= 0; i-- {
		if _, ok := catalog.Verified[backups[i].ID]; !ok {
			continue
		}
		v, ok, err := c.repo.Marks().Verification(ctx, backups[i].ID)
		if err != nil {
			return h.newest, err
		}
		if ok {
			h.verified, h.verifiedRevision = &v, backups[i].Revision
		}
		break
	}
	if h.drills, err = c.repo.Marks().Drills(ctx); err != nil {
		return h.newest, err
	}
	c.reportIgnored()
	if c.state.storeAnswered(h) {
		c.log.Info("store reachable", "backups", h.backups)
	}
	return h.newest, nil
}

// readMark reads how far the change log is, whichever daemon records it.
func (c *cluster) readMark(ctx context.Context, in *repo.Repo) {
	ctx, cancel := context.WithTimeout(ctx, observeLimit)
	defer cancel()
	mark, ok, err := in.Marks().LatestRecorded(ctx)
	switch {
	case err != nil:
		c.log.Debug("recorder mark not readable", "error", err)
	case ok:
		c.changes.setMark(mark)
	}
}
