package daemon

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/version"
)

// descs are all metrics.
var descs []*prometheus.Desc

// processMetric describes a metric. TestMetricsDocumented copies its help to the manual.
func processMetric(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc("steward_"+name, help, labels, nil)
	descs = append(descs, d)
	return d
}

// metric describes a metric that every cluster has.
func metric(name, help string, labels ...string) *prometheus.Desc {
	return processMetric(name, help, append([]string{"cluster"}, labels...)...)
}

// The metrics of backups, jobs and the store.
var (
	mLastSuccess = metric("last_success_timestamp_seconds",
		"When the newest backup that is not known to be damaged was started.")
	mAge      = metric("backup_age_seconds", "Age of the newest good backup.")
	mAgeLimit = metric("backup_age_limit_seconds",
		"Age of the newest backup above which the daemon is not ready: two intervals of the schedule.")
	mDuration = metric("backup_duration_seconds", "How long etcd took to stream the newest backup.")
	mBytes    = metric("backup_bytes",
		"Size of the newest backup: raw is the database file, stored is the object.", "kind")
	mRevision    = metric("backup_revision", "Revision of the newest backup.")
	mKeys        = metric("backup_keys", "Live keys in the newest backup.")
	mBackups     = metric("repository_backups", "Complete backups in the repository.")
	mUnfinished  = metric("repository_unfinished", "Uploads without a manifest: in progress or abandoned.")
	mRepoBytes   = metric("repository_bytes", "Size of all objects of the repository.")
	mRepoObjects = metric("repository_objects", "Objects of the repository.")

	mVerified = metric("verified_timestamp_seconds",
		"When a backup was last verified, by level: bytes, database or deep.", "level")
	mVerifiedRevision = metric("verified_revision", "Revision of the backup that was last verified.")
	mVerifiedOK       = metric("verified_ok",
		"0 once a verification has found damage, until a later backup passes one; else 1.")
	mRestoreSeconds = metric("verified_restore_seconds",
		"How long the last deep verification took to restore the backup into a scratch etcd.")

	mJobFailures = metric("job_failures_total",
		"Failed attempts of this daemon, by reason.", "task", "reason")
	mJobRunning = metric("job_running", "1 while this daemon runs the job.", "task")
	mJobSuccess = metric("job_last_success_timestamp_seconds",
		"When this daemon last completed the job.", "task")
	mJobSeconds = metric("job_duration_seconds", "Duration of the last completed run on this daemon.", "task")
	mJobNext    = metric("job_next_timestamp_seconds", "When the job is due next.", "task")
	mJobDenied  = metric("job_not_allowed", "1 if the store's credentials do not allow the job.", "task")

	mStoreUp     = metric("store_up", "1 if the store was reachable at the last attempt.")
	mStoreErrors = metric("store_errors_total", "Errors of the store after its retries, by kind.", "kind")

	mReloadOK = processMetric("config_reload_success",
		"1 if the last reload succeeded, 0 if an older config is in use.")
	mReloadTime = processMetric("config_reload_timestamp_seconds", "When the config was last read.")
	mBuild      = processMetric("build_info",
		"Which build this is; always 1.", "version", "commit", "go", "etcd_libraries")
)

// registry returns a registry without metrics that libraries register globally.
func (s *state) registry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(s, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

var _ prometheus.Collector = (*state)(nil)

// Describe sends all metrics.
func (s *state) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descs {
		ch <- d
	}
}

// Collect sends the current values.
func (s *state) Collect(ch chan<- prometheus.Metric) {
	b, to := version.Get(), sink{ch: ch}
	gauge(to, mBuild, 1, b.Version, b.Commit, b.Go, b.Etcd)
	if r := s.reloaded(); !r.at.IsZero() {
		gauge(to, mReloadOK, truth(r.ok))
		timestamp(to, mReloadTime, r.at)
	}
	for name, c := range s.all() {
		c.collect(sink{ch, []string{name}})
	}
}

func (c *clusterState) collect(to sink) {
	found := c.backupFindings(time.Now())
	gauge(to, mPlanRunning, truth(c.intent(time.Now()).isPlanned()))
	c.mu.Lock()
	defer c.mu.Unlock()
	for kind, n := range c.storeErrs {
		counter(to, mStoreErrors, n, kind)
	}
	for job, j := range c.jobs {
		j.collect(to, job)
	}
	c.channels.collect(to)
	if c.renewal != nil {
		gauge(to, mRenewalOK, truth(c.renewal().Failing.IsZero()))
	}
	c.pause.collect(to)
	c.standby.collect(to)
	for name, cp := range c.copies {
		cp.collect(to, name)
	}
	if c.maxAge > 0 {
		gauge(to, mAgeLimit, c.maxAge.Seconds())
	}
	if c.seen || c.storeErr != nil {
		gauge(to, mStoreUp, truth(c.storeErr == nil))
	}
	if c.changes != nil {
		c.changes.collect(to)
	}
	if c.health != nil {
		c.health.collect(to)
	}
	collectFindings(to, found, c.health)
	if c.seen {
		c.held.collect(to, found)
	}
}

func (h holding) collect(to sink, found []health.Finding) {
	gauge(to, mBackups, h.backups)
	gauge(to, mUnfinished, h.unfinished)
	gauge(to, mRepoBytes, h.bytes)
	gauge(to, mRepoObjects, h.objects)
	if m := h.newest; m != nil {
		timestamp(to, mLastSuccess, h.newestTime())
		gauge(to, mAge, time.Since(h.newestTime()).Seconds())
		if m.MadeFrom == nil { // compacted backups were not streamed
			gauge(to, mDuration, m.Source.Seconds)
		}
		gauge(to, mBytes, m.Database.Size, "raw")
		gauge(to, mBytes, m.Object.Size, "stored")
		gauge(to, mRevision, m.Database.Revision)
		gauge(to, mKeys, m.Database.Keys)
	}
	collectDrills(to, h.drills)
	damaged := health.Worst(ofKind(found, health.BackupDamaged)) == health.Critical
	if damaged || h.verified != nil {
		gauge(to, mVerifiedOK, truth(!damaged))
	}
	if v := h.verified; v != nil {
		timestamp(to, mVerified, v.At, v.Level)
		gauge(to, mVerifiedRevision, h.backup.VerifiedRevision)
		if v.RestoreSeconds > 0 {
			gauge(to, mRestoreSeconds, v.RestoreSeconds)
		}
	}
}

func (j *jobState) collect(to sink, job string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for why, n := range j.failures {
		counter(to, mJobFailures, n, job, why)
	}
	gauge(to, mJobRunning, truth(!j.running.IsZero()), job)
	gauge(to, mJobDenied, truth(j.notAllowed != ""), job)
	timestamp(to, mJobNext, j.next, job)
	if !j.lastSuccess.IsZero() {
		timestamp(to, mJobSuccess, j.lastSuccess, job)
		gauge(to, mJobSeconds, j.seconds, job)
	}
}

// sink receives metrics that have the same first labels.
type sink struct {
	ch     chan<- prometheus.Metric
	labels []string
}

func (to sink) send(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels []string) {
	to.ch <- prometheus.MustNewConstMetric(d, kind, v, slices.Concat(to.labels, labels)...)
}

type number interface {
	~int | ~int64 | ~uint64 | ~float64
}

func gauge[N number](to sink, d *prometheus.Desc, v N, labels ...string) {
	to.send(d, prometheus.GaugeValue, float64(v), labels)
}

func counter[N number](to sink, d *prometheus.Desc, n N, labels ...string) {
	to.send(d, prometheus.CounterValue, float64(n), labels)
}

// timestamp sends a time unless it is zero.
func timestamp(to sink, d *prometheus.Desc, t time.Time, labels ...string) {
	if !t.IsZero() {
		gauge(to, d, float64(t.UnixMilli())/1000, labels...)
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// reason returns the label under which a failure is counted, from a fixed set.
func reason(err error) string {
	var st *store.Error
	switch {
	case errors.Is(err, coord.ErrLeaseLost):
		return "lease-lost"
	case fail.ExitCode(err) == fail.Unsafe:
		return "refused"
	case fail.ExitCode(err) == fail.Wanting:
		return "found-wanting"
	case errors.As(err, &st):
		return "store-" + kindLabel(st.Kind)
	case errors.Is(err, syscall.ENOSPC):
		return "disk-full"
	case errors.Is(err, os.ErrPermission):
		return "permission"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "timeout"
	}
	if _, ok := errors.AsType[etcdError](err); ok {
		return "etcd"
	}
	return "other"
}

// etcdError marks a failure between etcd and the spool.
type etcdError struct{ error }

// Unwrap returns the cause.
func (e etcdError) Unwrap() error { return e.error }

// kindLabel returns a kind of store error as a label: "access-denied".
func kindLabel(k store.Kind) string { return strings.ReplaceAll(string(k), " ", "-") }

// hintOf returns the next step after err, if there is one.
func hintOf(err error) hint.Text { return fail.AdviceOf(err).Or(store.HintFor(err)) }
