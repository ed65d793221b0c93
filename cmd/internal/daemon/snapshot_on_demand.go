package daemon

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
)

// demand is a full snapshot that the change log needs before the next scheduled one.
type demand struct {
	kind     recorder.SignalKind
	timeline object.Timeline
	revision object.Revision // the minimum; 0 if the snapshot must start after at
	at       time.Time
}

// metBy reports whether a backup meets the demand, whoever took it. Revisions are compared, not times: a
// later snapshot may come from a member that lags, and leave a gap. A demand without a revision is about data
// that the change log lacks, so only a snapshot streamed from etcd meets it.
func (d demand) metBy(e repo.Entry, streamed func(repo.Entry) bool) bool {
	if d.revision > 0 {
		return e.Timeline == d.timeline && e.Revision >= d.revision || d.outlived(e, streamed)
	}
	return d.inTime(e) && streamed(e)
}

// outlived reports whether a backup shows that the demand's timeline has ended since: the cluster has a later
// one, or another cluster answers in its place. Cuts of two clusters have no order, so only a snapshot that
// etcd streamed shows the latter.
func (d demand) outlived(e repo.Entry, streamed func(repo.Entry) bool) bool {
	if e.Timeline.Cluster != d.timeline.Cluster {
		return d.inTime(e) && streamed(e)
	}
	return e.Timeline.Cut > d.timeline.Cut && d.inTime(e)
}

func (d demand) inTime(e repo.Entry) bool {
	return !e.ID.Time().Before(d.at.Truncate(time.Millisecond)) && !e.ID.Time().After(wallNow().Add(maxSkew))
}

// demands are those of one cluster: the newest of each kind. They survive a reload. After a restart, the
// recorder detects again what is missing.
type demands struct {
	mu   sync.Mutex
	list []demand
	wake chan struct{} // has an entry after a new demand
}

func newDemands() *demands { return &demands{wake: make(chan struct{}, 1)} }

// add demands a full snapshot. Demands for a cluster that this one has replaced are dropped.
func (d *demands) add(n demand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.list = append(slices.DeleteFunc(d.list, func(o demand) bool {
		return o.kind == n.kind || o.timeline.Cluster != n.timeline.Cluster
	}), n)
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// all returns the demands that are not known to be met.
func (d *demands) all() []demand {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.list)
}

func (d *demands) pending() bool { return d != nil && len(d.all()) > 0 }

// woken has an entry after a new demand. It is nil without demands.
func (d *demands) woken() <-chan struct{} {
	if d == nil {
		return nil
	}
	return d.wake
}

// removeMet removes the demands that usable backups meet. streamed and usable can be slow, so the lock is not
// held meanwhile.
func (d *demands) removeMet(backups []repo.Entry, streamed, usable func(repo.Entry) bool) {
	var met []demand
	for _, n := range d.all() {
		meets := func(e repo.Entry) bool { return n.metBy(e, streamed) && usable(e) }
		if slices.ContainsFunc(backups, meets) {
			met = append(met, n)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.list = slices.DeleteFunc(d.list, func(n demand) bool { return slices.Contains(met, n) })
}

func (d *demands) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.list = nil
}

// demandsMet reports whether the store has everything that was demanded.
func (c *cluster) demandsMet(ctx context.Context, _ time.Time) (bool, error) {
	ctx, cancel := repo.WithListTimeout(ctx, observeLimit)
	defer cancel()
	catalog, err := repo.BackupCatalog(ctx, c.repo.Repo)
	if err != nil {
		return false, err
	}
	c.removeMetDemands(ctx, catalog)
	return !c.state.demands.pending(), nil
}

func (c *cluster) removeMetDemands(ctx context.Context, catalog *repo.Catalog) {
	c.state.demands.removeMet(catalog.Backups(), c.repo.streamed(ctx), c.repo.usable(ctx))
}

// Bounds of demanded work: snapshots on demand take at most about a tenth of the time.
const (
	demandPause  = 10 * time.Second
	demandShare  = 10
	demandPeriod = time.Hour // replaces the interval of the schedule for retries
)

// runDemand does demanded work that is still missing, under the lease of the scheduled ticks, and returns
// when to check again. It claims the current moment as its tick and releases it, so that scheduled ticks stay
// free.
func (r *runner) runDemand(ctx context.Context, failures *int) (again time.Time) {
	why, level := strings.Join(kinds(r.job.demands.all()), " "), slog.LevelDebug
	if why != r.demanded {
		r.demanded, level = why, slog.LevelInfo // logged once
	}
	r.log.Log(ctx, level, "full snapshot demanded by the change log", "reason", why)
	began := r.now()
	o, err := r.tryDemand(ctx, began)
	wait := demandPause
	switch {
	case ctx.Err() != nil:
	case err != nil:
		*failures++
		wait = backoff(*failures, demandPeriod)
		r.log.Error("demanded snapshot failed, retrying", "reason", reason(err), "error", err, "hint",
			hintOf(err), "attempt", *failures, "in", wait.Round(time.Millisecond))
	default:
		*failures = 0
		if !r.job.demands.pending() {
			r.demanded = ""
		}
		wait = max(demandPause, demandShare*r.now().Sub(began))
		r.log.Debug("demand checked", "outcome", o.String(), "again_in", wait)
	}
	return r.now().Add(min(wait, demandPeriod))
}

func kinds(all []demand) (out []string) {
	for _, d := range all {
		out = append(out, string(d.kind))
	}
	return out
}

// logEndLost reports whether damage or a gap lies after the newest backup. Then all that is recorded until
// the next snapshot is useless. Damage that a later snapshot did not get past is no reason for yet another
// one.
func logEndLost(b health.Backup) bool {
	return len(b.Gaps) > 0 && b.Gaps[0].Open ||
		len(b.DamagedLog) > 0 && b.DamagedLog[0].Last > b.NewestRevision &&
			b.DamagedLog[0].Found.After(b.Newest)
}

// demandRepair demands a snapshot if the store has lost or damaged segments, which no recorder notices.
func (c *cluster) demandRepair(h holding) {
	if !logEndLost(h.backup) || c.state.demands.pending() {
		return
	}
	// Any later snapshot will do, also one that another master is taking now.
	after := h.backup.Newest
	if d := h.backup.Damaged; len(d) > 0 && d[0].ID > h.backup.NewestID {
		after = object.SnapshotID(d[0].ID).Time()
	}
	c.changes.countSignal(recorder.Signal{Kind: recorder.SignalDamaged, NeedFull: true})
	c.state.demands.add(demand{
		kind: recorder.SignalDamaged, timeline: h.newest.Timeline, at: after.Add(time.Millisecond),
	})
}

// awaitsSnapshot reports whether the end of the change log cannot be restored until the next snapshot.
func (c *clusterState) awaitsSnapshot() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changes != nil && c.changes.isBroken() || logEndLost(c.held.backup)
}

// demandDisarmed is the reason for a snapshot without an alarm that has ended.
const demandDisarmed recorder.SignalKind = "disarmed"

// demandAfterAlarm demands a snapshot once the alarm CORRUPT of the newest one has ended. Until then, every
// restored cluster would have that alarm, and refuse writes.
func (c *cluster) demandAfterAlarm() {
	m := c.state.lastHeld().newest
	if m == nil || !slices.Contains(m.Database.Alarms, "CORRUPT") || c.health == nil || c.maxAge == 0 ||
		c.state.demands.pending() {
		return
	}
	v := c.health.lastView()
	taken := m.ID.Time()
	if v != nil && v.At.After(taken) && v.Agreed().Quorum && len(membership.GateClusterOf(v).Alarms("CORRUPT")) == 0 {
		c.state.demands.add(demand{
			kind: demandDisarmed, timeline: m.Timeline, at: taken.Add(time.Millisecond),
		})
	}
}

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

// repository answers questions about the backups of a cluster.
type repository struct {
	*repo.Repo
	log *slog.Logger
}

// maxSkew is how far the clocks of two masters may differ. A backup dated further ahead comes from a host
// with a wrong clock: it neither replaces a tick nor counts as fresh.
const maxSkew = 15 * time.Minute

// hasBackup reports whether there is a complete backup.
func (r repository) hasBackup(ctx context.Context) (bool, error) {
	return r.anySince(ctx, time.Time{}, func(repo.Entry) bool { return true })
}

// streamedSince reports whether a complete backup was streamed from etcd at t or later. A compacted one is
// dated by its content and does not show that etcd can be backed up, so it does not count for the schedule.
// Neither does an extra one, which the retention would not keep.
func (r repository) streamedSince(ctx context.Context, t time.Time) (bool, error) {
	streamed := r.streamed(ctx)
	return r.anySince(ctx, t, func(e repo.Entry) bool { return !e.ID.IsExtra() && streamed(e) })
}

func (r repository) anySince(ctx context.Context, t time.Time, counts func(repo.Entry) bool) (bool, error) {
	catalog, err := repo.BackupCatalog(ctx, r.Repo)
	if err != nil {
		return false, err
	}
	from, until := t.Truncate(time.Millisecond), wallNow().Add(maxSkew) // IDs have milliseconds
	return slices.ContainsFunc(catalog.Backups(), func(e repo.Entry) bool {
		at := e.ID.Time()
		return !at.Before(from) && !at.After(until) && counts(e)
	}), nil
}

// streamed reports whether a backup was streamed from etcd; false if its manifest cannot be read.
func (r repository) streamed(ctx context.Context) func(repo.Entry) bool {
	return func(e repo.Entry) bool {
		m, err := r.Manifest(ctx, e)
		if err != nil {
			r.log.Debug("manifest not readable", "id", e.ID, "error", err)
		}
		return err == nil && m.MadeFrom == nil && !timeline.IsVariant(m)
	}
}

// usable reports whether a backup can be restored according to its manifest, or whether this role cannot read
// manifests.
func (r repository) usable(ctx context.Context) func(repo.Entry) bool {
	return func(e repo.Entry) bool {
		_, err := r.Manifest(ctx, e)
		return err == nil || store.KindOf(err) == store.Denied
	}
}
