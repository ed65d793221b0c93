package daemon

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// observe reads the repository regularly and after every attempt, until loop ends. So metrics survive a
// restart and are the same on every master.
func (c *cluster) observe(loop context.Context) {
	every := c.observeEvery()
	findings := &publisher{cluster: c}
	for due := time.Now(); loop.Err() == nil; {
		c.pulse.beat(c.id("store"))
		if !time.Now().Before(due) || c.historyInDoubt() || c.lossInDoubt(loop) {
			began := time.Now()
			_, err := c.observeOnce(loop)
			if err == nil {
				findings.publishPolicy(loop, time.Now())
			} else if loop.Err() == nil {
				c.storeFailed(err)
				c.applyFirst(loop, c.repo.Repo) // a flood of objects must not hold back a revocation
				c.pulse.beat(c.id("store"))
				c.shareJobs(loop, c.repo.Repo)
				c.readPause(loop, pauseLimit)
			}
			due = time.Now().Add(every)
			// The recorder fixes the log soon, and a short outage must not last long enough to be announced.
			if err != nil {
				due = time.Now().Add(min(every, observeBroken))
			} else if c.state.awaitsSnapshot() { // a long log has many signatures to check
				c.observer.Recheck()
				due = time.Now().Add(min(every, max(observeBroken, 4*time.Since(began))))
			}
		}
		for _, n := range c.state.takeBackupNews(time.Now()) {
			n.logTo(c.log)
		}
		c.demandAfterAlarm()
		findings.publishIfDue(loop, time.Now())
		select {
		case <-loop.Done():
		case <-time.After(min(time.Until(due), beatEvery)):
		case <-c.wake:
			due = time.Now()
		}
	}
}

func (c *cluster) observeEvery() time.Duration {
	if c.maxAge == 0 {
		return 5 * time.Minute
	}
	return min(max(c.maxAge/8, beatEvery), 5*time.Minute)
}

// recheckRounds is after how many rounds the segments since the newest snapshot are listed again.
const recheckRounds = 12

// viewStore lists what is new in the store, under the newest list of allowed signers.
func (c *cluster) viewStore(ctx context.Context) (*repo.View, error) {
	maxAge, pins := recheckRounds*c.observeEvery(), c.repo.Trust().Pins()
	v, err := c.observer.View(ctx, c.repo.Repo, maxAge)
	if err != nil {
		return nil, err
	}
	if c.applySigners(ctx, v.Repo); slices.Equal(pins, c.repo.Trust().Pins()) {
		return v, nil
	}
	c.observer.Recheck()
	return c.observer.View(ctx, c.repo.Repo, maxAge)
}

// observeBroken is the interval while the store cannot be read or the change log's end cannot be restored.
const observeBroken = 15 * time.Second

// observeLimit is shorter than staleAfter.
const observeLimit = 30 * time.Second

// observeOnce reads the facts about the backups, and returns the catalog from which they are.
func (c *cluster) observeOnce(loop context.Context) (*repo.Catalog, error) {
	ctx, cancel := repo.WithListTimeout(loop, observeLimit)
	defer cancel()
	defer c.pulse.beatDuring(ctx, c.id("store"))()
	began, known, recorded := time.Now(), c.recallRepository(), c.recordedTimeline()
	v, err := c.viewStore(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	catalog := v.Catalog
	genuine := repo.WithoutForgedSegments(c.repo.Repo, catalog)
	if c.changes != nil {
		c.removeMetDemands(ctx, catalog)
		c.readMark(ctx, v.Repo, coord.Recorded{})
		c.changes.setCatalog(genuine)
	}
	k := &checkup.Checkup{Config: c.shown.config, Cluster: c.cfg, Machine: host.Detect("/"), Memory: &known}
	f, err := k.Read(ctx, v.Repo, catalog, nil)
	if err != nil {
		return nil, err
	}
	kept, err := retention.KeepsInForce(ctx, v.Repo.Documents(), began)
	if err != nil {
		return nil, err
	}
	c.readPauseIn(ctx, v.Repo, began)
	c.shown.noteListing(ctx, v.Repo)
	c.shareJobs(ctx, v.Repo)
	v.Close() // a break in history is decided by the store's present state
	c.compareLive(ctx, f)
	f.Backup.VerifiedMaxAge = cmp.Or(c.verifiedMaxAge, f.Backup.VerifiedMaxAge)
	f.Listing.Backups = slices.DeleteFunc(f.Listing.Backups,
		func(row verify.Backup) bool { return !c.repo.Trust().Decides(row.Signed) })
	h := holding{
		backups: len(catalog.Backups()), unfinished: len(catalog.Unfinished()), objects: catalog.Objects,
		bytes: catalog.Bytes, newest: f.Newest, verified: f.Verified, drills: f.Listing.Drills,
		backup: f.Backup, host: c.host, history: f.History, memory: f.Memory,
		page: pageOf(f, datedCatalog{catalog, began}),
	}
	h.page.addKept(kept, catalog)
	h.page.Files = c.shown.archive.read(ctx, v.Repo, catalog)
	c.reportIgnored()
	c.demandBase(recorded, catalog)
	c.rememberRepository(known, f.Memory)
	if c.state.storeAnswered(h) {
		c.log.Info("store reachable", "backups", h.backups)
	}
	if c.changes != nil && h.newest != nil {
		c.changes.proveAfter(h.newest.ID) // the change log must lead to this snapshot
		c.changes.measureLog(h.newest, genuine)
		c.demandRepair(h)
	}
	return catalog, nil
}

// readMark reads how far the change log is, whichever daemon records it. While the last mark advances, it
// looks for no other timeline.
func (c *cluster) readMark(ctx context.Context, in *repo.Repo, last coord.Recorded) {
	ctx, cancel := context.WithTimeout(ctx, observeLimit)
	defer cancel()
	if !last.Time.IsZero() {
		mark, ok, _ := in.Marks().Recorded(ctx, last.Timeline)
		if ok && mark.Ended == "" && mark.Time.After(last.Time) {
			c.changes.setMark(mark)
			return
		}
	}
	mark, ok, err := in.Marks().LatestRecorded(ctx)
	switch {
	case err != nil:
		c.log.Debug("recorder mark not readable", "error", err)
		if !last.Time.IsZero() && c.state.storeWorks() { // a waiting daemon has no uploads that could fail
			c.requestObserve()
		}
	case ok:
		c.changes.setMark(mark)
	}
}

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
