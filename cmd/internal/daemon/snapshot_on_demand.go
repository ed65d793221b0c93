package daemon

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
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
