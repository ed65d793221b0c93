package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/wait"
)

// demandLost is the reason for a snapshot that takes the place of a deleted one.
const demandLost recorder.SignalKind = "lost"

// recallRepository returns what this daemon last saw of its repository, in this run or an earlier one.
func (c *cluster) recallRepository() repo.Memory {
	if m := c.state.lastHeld().memory; m.Store != "" || c.memoryFile == "" {
		return m
	}
	m, err := repo.LoadMemory(c.memoryFile)
	if err != nil {
		c.log.Warn("memory of the repository unreadable: earlier losses go unnoticed", "error", err)
	}
	return m
}

// rememberRepository saves the memory, and demands a snapshot after a new loss.
func (c *cluster) rememberRepository(before, now repo.Memory) {
	if c.memoryFile == "" {
		return
	}
	err := now.Save(c.memoryFile)
	if err != nil && !c.unsaved {
		c.log.Warn("memory of the repository not saved: a restart will forget it", "error", err)
	}
	c.unsaved = err != nil
	if id := before.Newest.ID; slices.Contains(now.Lost, id) && c.maxAge > 0 && !c.state.demands.pending() {
		c.state.demands.add(demand{kind: demandLost, at: id.Time()})
	}
}

// newestIsGone asks the store for the newest known backup, with one request. Only a listing tells a loss from
// a prune.
func (c *cluster) newestIsGone(ctx context.Context, m repo.Memory) bool {
	if m.Newest.ID == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, pauseLimit)
	defer cancel()
	_, err := c.repo.Store().Head(ctx, m.Newest.Manifest)
	return errors.Is(err, store.NotFound)
}

// lossInDoubt reports whether the store must be read early: to notice an acceptance, or because a backup has
// left a directory. A bucket is not polled, since each request is billed.
func (c *cluster) lossInDoubt(ctx context.Context) bool {
	h := c.state.lastHeld()
	switch {
	case !c.state.storeWorks():
		return false
	case len(h.memory.Lost) > 0 && time.Since(h.backup.Read) > observeBroken:
		return true
	}
	return store.AbilitiesOfURL(h.backup.Store).Mounted && c.newestIsGone(ctx, h.memory)
}

// awaitLossNoted delays a snapshot until a loss is on record, for at most observeLimit. After the snapshot,
// it could pass for a prune.
func (c *cluster) awaitLossNoted(ctx context.Context) {
	known := c.recallRepository()
	if !c.newestIsGone(ctx, known) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, observeLimit)
	defer cancel()
	c.requestObserve()
	for ctx.Err() == nil && c.recallRepository().Newest == known.Newest {
		_ = wait.Sleep(ctx, 50*time.Millisecond)
	}
}

// recordedTimeline returns the timeline that this daemon records; zero if there is none, or if a snapshot is
// already demanded. Call it before a listing, which then has the snapshot that met the last demand.
func (c *cluster) recordedTimeline() object.Timeline {
	if c.changes != nil {
		if s := c.changes.status(); s.State == recorder.Recording && !c.state.demands.pending() {
			return s.Timeline
		}
	}
	return object.Timeline{}
}

// demandBase demands a snapshot if the recorded timeline has none: its changes cannot be restored.
func (c *cluster) demandBase(t object.Timeline, catalog *repo.Catalog) {
	based := slices.ContainsFunc(catalog.Backups(), func(e repo.Entry) bool { return e.Timeline == t })
	if !based && t != (object.Timeline{}) && t == c.recordedTimeline() {
		c.state.demands.add(demand{kind: demandLost, timeline: t, revision: 1, at: wallNow()})
	}
}
