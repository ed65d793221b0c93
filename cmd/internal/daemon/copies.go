package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

// The metrics of copies.
var (
	mCopyUp = metric("copy_up",
		"1 if the copy could be compared with the first store at the last attempt.", "copy")
	mCopyLag = metric("copy_lag_seconds",
		"How long the oldest object that awaits copying has been in the first store.", "copy")
	mCopyLagLimit = metric("copy_lag_limit_seconds",
		"Lag above which the copy is behind: two intervals of its schedule.", "copy")
)

// copying fills, prunes and observes one copy of a cluster's repository. Its store is opened for each
// attempt, so that nothing else of the daemon depends on it.
type copying struct {
	cluster *cluster
	cfg     config.Copy
	store   func() (store.Config, error) // reads the secrets
	wake    chan struct{}                // makes observe compare the stores now
	gauge   copies.Gauge
}

// copyState is the result of the last comparison.
type copyState struct {
	limit time.Duration
	asked bool
	err   error
	lag   *copies.Lag // of the last comparison that succeeded; nil if none did
}

func prepareCopies(c *cluster, cfg *config.Config) (all []*copying) {
	for _, cp := range cfg.Copies {
		all = append(all, &copying{cluster: c, cfg: cp, store: cp.StoreConfig, wake: make(chan struct{}, 1)})
	}
	return all
}

// CheckCopy returns an error for a copy that this daemon cannot use, whatever its server answers.
func CheckCopy(read func() (store.Config, error)) error {
	sc, err := read()
	if err != nil {
		return err
	}
	return checkStore(sc)
}

// copyJobs returns the jobs of all copies. Their leases are in the first store.
func copyJobs(c *cluster) (all []job) {
	for _, cp := range c.copies {
		copying, pruning := cp.cfg.Schedules(c.cfg)
		all = append(all, job{
			name: "copy-" + cp.cfg.Name, schedule: copying, retries: otherRetries, limit: verifyLimit,
			run: cp.fill,
		}, job{
			name: "prune-" + cp.cfg.Name, schedule: pruning, retries: otherRetries, limit: pruneLimit,
			run: c.withBackups(cp.prune),
		})
	}
	return all
}

// open opens the copy's repository for a job. Lists of allowed signers apply from the first store alone: the
// copy's may be older.
func (cp *copying) open(ctx context.Context) (*repo.Repo, error) {
	if err := CheckCopy(cp.store); err != nil {
		return nil, err
	}
	r, err := cp.connect(ctx)
	if err != nil {
		return nil, err
	}
	return r.Trusting(cp.cluster.trust), nil
}

// connect reads the copy's secrets at each attempt: a bad one must not keep the daemon from starting.
func (cp *copying) connect(ctx context.Context) (*repo.Repo, error) {
	sc, err := cp.store()
	if err != nil {
		return nil, err
	}
	sc.Limits = cp.cluster.limits.OfStore()
	return copies.Open(ctx, sc, cp.cluster.name, nil)
}

// fill copies what the copy lacks. It does without withBackups, whose listing costs more than the whole job.
func (cp *copying) fill(ctx context.Context) error {
	first, err := cp.openFirst(ctx)
	if err != nil {
		return err
	}
	c, err := copies.OutlineCatalog(ctx, first)
	if err != nil || len(c.Backups()) == 0 {
		return err
	}
	err = cp.copyFrom(ctx, first)
	if errors.Is(err, store.Denied) {
		return fmt.Errorf("%w: %w", errNotAllowed, err)
	}
	return err
}

func (cp *copying) copyFrom(ctx context.Context, first *repo.Repo) (err error) {
	defer cp.requestObserve()
	log := cp.cluster.log.With("job", "copy-"+cp.cfg.Name)
	o := backup.CopyOptions{From: first, Progress: stages(log), Recent: true}
	var out *backup.Copied
	for range 2 { // a prune may remove a backup between the listing and its turn
		if o.To, err = cp.open(ctx); err != nil {
			return err
		}
		if out, err = backup.Copy(ctx, o); err != nil {
			return err
		}
		log.Info("copied", "to", out.To, "backups", out.Copied, "segments", out.Changes.Copied, "kits",
			out.Kits, "bytes", out.Bytes+out.Changes.Bytes, "complete", out.OK)
		for _, key := range out.Repaired {
			log.Warn("damaged object replaced in the copy", "key", key)
		}
		for _, d := range out.OnlyInCopy {
			log.Warn("document intact only in the copy", "key", d.Key, "error", d.Problem)
		}
		if out.OK {
			return nil
		}
	}
	return fail.New(fail.Wanting, fmt.Errorf("objects not copied to %s: %d", out.To,
		out.Failed+out.Changes.Failed+len(out.KitProblems)+len(out.DocumentProblems)),
		hint.F("for details: {steward backup copy --to %s}", cp.cfg.Name))
}

// openFirst reads the first store's identity again: another daemon may have written it since the start.
func (cp *copying) openFirst(ctx context.Context) (*repo.Repo, error) {
	limited := cp.cluster.storeCfg
	limited.Limits = cp.cluster.limits.OfStore()
	r, err := copies.Open(ctx, limited, cp.cluster.name, nil)
	if err != nil {
		return nil, err
	}
	return r.Trusting(cp.cluster.trust), nil
}

// prune applies the cluster's retention to the copy. It refuses a repository that is no copy of the first.
func (cp *copying) prune(ctx context.Context) error {
	r, err := cp.open(ctx)
	if err != nil {
		return err
	}
	if _, filled := r.Identity(); !filled {
		return nil
	}
	first, err := cp.openFirst(ctx)
	if err == nil {
		err = copies.CheckRelated(ctx, first, r)
	}
	if err != nil {
		return err
	}
	return pruneIn(ctx, cp.cluster, r, cp.cluster.log.With("job", "prune-"+cp.cfg.Name))
}

func (cp *copying) requestObserve() {
	select {
	case cp.wake <- struct{}{}:
	default:
	}
}

// measureLimit bounds a comparison of two stores that makes no progress.
const measureLimit = 2 * time.Minute

// observe compares the stores regularly and after every copy, until loop ends. It has no pulse: a copy that
// hangs must not restart the daemon.
func (cp *copying) observe(loop context.Context) {
	every := min(max(cp.cfg.LagLimit(cp.cluster.cfg)/4, beatEvery), 5*time.Minute)
	for {
		ctx, cancel := repo.WithListTimeout(loop, measureLimit)
		lag, err := copies.Within(ctx, cp.measure)
		cancel()
		if loop.Err() != nil {
			return
		}
		if cp.cluster.state.copyCompared(cp.cfg.Name, lag, err) {
			cp.cluster.log.Warn("copy not compared", "copy", cp.cfg.Name, "error", err, "hint", hintOf(err))
		}
		if wait.SleepOrWake(loop, every, cp.wake) != nil {
			return
		}
	}
}

func (cp *copying) measure(ctx context.Context) (copies.Lag, error) {
	first, errFirst := cp.openFirst(ctx)
	second, errSecond := cp.connect(ctx)
	if err := errors.Join(errFirst, errSecond); err != nil {
		return copies.Lag{}, err
	}
	return checkup.MeasureCopy(ctx, &cp.gauge, first, second)
}

// keepCopies sets the copies of a configuration.
func (c *clusterState) keepCopies(all []*copying) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.copies = map[string]copyState{}
	for _, cp := range all {
		c.copies[cp.cfg.Name] = copyState{limit: cp.cfg.LagLimit(cp.cluster.cfg)}
	}
}

// copyCompared sets the result of a comparison, and reports whether it is the first of a series of errors.
func (c *clusterState) copyCompared(name string, lag copies.Lag, err error) (news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.copies[name]
	if !ok {
		return false // a reload has removed it
	}
	news = err != nil && s.err == nil
	if s.asked, s.err = true, err; err == nil {
		s.lag = &lag
	}
	c.copies[name] = s
	return news
}

func (s copyState) collect(to sink, name string) {
	gauge(to, mCopyLagLimit, s.limit.Seconds(), name)
	if s.asked {
		gauge(to, mCopyUp, truth(s.err == nil), name)
	}
	if s.lag != nil {
		gauge(to, mCopyLag, s.lag.At(time.Now()).Seconds(), name)
	}
}
