package daemon

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/membership"
)

// state is the source of the health pages, the metrics and systemd's status line.
type state struct {
	mu       sync.Mutex
	clusters map[string]*clusterState
	reload   reloadState
	fleet    atomic.Pointer[fleetReader] // nil unless the page shows the fleet
}

// reloadState is the result of the last reload.
type reloadState struct {
	ok bool
	at time.Time
}

// clusterState is the state of one cluster. It survives reloads.
type clusterState struct {
	recorder     chan struct{} // full while a recorder uses the spool directory
	etcdAnswered atomic.Bool   // see awaitOwnEtcd
	mu           sync.Mutex
	place        membership.Place // says whether the members run in pods
	maxAge       time.Duration    // limit for the newest backup; 0 if this daemon takes no snapshots
	storeErr     error            // of the last attempt
	seen         bool             // the store was read
	firstErr     time.Time        // since when every attempt to read the store has failed
	store        string           // as it is configured
	held         holding
	logged       tracker // the findings about backups
	pause        pauseState
	outage       plannedOutage
	standby      standbyState
	jobs         map[string]*jobState
	storeErrs    map[string]uint64 // by kind
	changes      *changesState     // nil if this daemon records no changes
	demands      *demands
	channels     channelState
	shown        *pageState
	health       *healthState         // nil if this daemon does not survey the members
	daemons      []coord.Daemon       // of all masters, from the store
	healing      *healingReport       // nil unless the member heals itself
	renewal      func() status.Job    // nil unless certificates are renewed automatically
	copies       map[string]copyState // by name
}

// holding summarises the content of a repository.
type holding struct {
	backups, unfinished int
	objects             int
	bytes               int64
	newest              *object.Manifest // nil if there is none
	verified            *coord.Verification
	backup              health.Backup
	host                string // that has read it
	history             *timeline.History
	memory              repo.Memory
	page                *pageBackups
	drills              []coord.Drill // newest first
}

// newestTime returns when the newest backup was started. An imported file is as old as its date says.
func (h holding) newestTime() time.Time {
	if h.history == nil {
		return h.newest.ID.Time()
	}
	return h.history.DataTime(h.newest.ID, h.newest.ID.Time())
}

// jobState is the state of one job.
type jobState struct {
	mu          sync.Mutex
	running     time.Time                 // since; zero if it is not running
	moved       atomic.Pointer[time.Time] // when it began, or a snapshot last reported progress
	next        time.Time
	lastSuccess time.Time
	seconds     float64 // of the last success
	failures    map[string]uint64
	lastErr     error     // of the last attempt; nil after a success
	failing     time.Time // since then, every attempt has failed
	notAllowed  string
	wasDenied   bool              // since the start or the last reload
	runs        []page.Run        // the last attempts, the oldest first
	made        object.SnapshotID // by the running attempt
}

func newState() *state { return &state{clusters: map[string]*clusterState{}} }

// cluster returns the state of a cluster, and creates it if it is new.
func (s *state) cluster(name string) *clusterState {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.clusters[name]
	if c == nil {
		c = &clusterState{
			recorder: make(chan struct{}, 1), jobs: map[string]*jobState{},
			storeErrs: map[string]uint64{}, demands: newDemands(), shown: newPageState(),
		}
		s.clusters[name] = c
	}
	return c
}

// keep removes the clusters that are not in names.
func (s *state) keep(names map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.clusters {
		if !names[name] {
			delete(s.clusters, name)
		}
	}
}

func (s *state) all() map[string]*clusterState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.clusters)
}

func (s *state) setReload(ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reload = reloadState{ok: ok, at: time.Now()}
}

func (s *state) reloaded() reloadState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reload
}

func (c *clusterState) job(name string) *jobState {
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.jobs[name]
	if j == nil {
		j = &jobState{failures: map[string]uint64{}}
		c.jobs[name] = j
	}
	return j
}

// keepJobs sets the jobs and the maximum age of the newest backup. A reload allows denied jobs again.
func (c *clusterState) keepJobs(jobs []job, maxAge time.Duration) {
	for _, j := range jobs {
		c.job(j.name).allow()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maxAge = maxAge
	maps.DeleteFunc(c.jobs, func(name string, _ *jobState) bool {
		return !slices.ContainsFunc(jobs, func(j job) bool { return j.name == name })
	})
}

// storeFailed counts the error of the last attempt, and reports whether it is new.
func (c *clusterState) storeFailed(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if st := new(store.Error); errors.As(err, &st) {
		c.storeErrs[kindLabel(st.Kind)]++
	}
	news := c.storeErr == nil || c.storeErr.Error() != err.Error()
	c.storeErr, c.firstErr = err, cmp.Or(c.firstErr, time.Now())
	return news
}

func (c *clusterState) keepStore(configured string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.store = configured
}

func (c *clusterState) configuredStore() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.store
}

// storeWorks reports whether the last attempt could read the store.
func (c *clusterState) storeWorks() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seen && c.storeErr == nil
}

func (c *clusterState) hasStoreFailed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.storeErr != nil
}

// storeAnswered sets what the last attempt read, and reports whether the store was unreachable before.
func (c *clusterState) storeAnswered(h holding) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	news := c.storeErr != nil || !c.seen
	c.storeErr, c.firstErr, c.seen, c.held = nil, time.Time{}, true, h
	return news
}

// lastHeld returns what the last successful attempt read.
func (c *clusterState) lastHeld() holding {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held
}

// hasBackups reports whether the last listing contained a backup.
func (c *clusterState) hasBackups() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held.backups > 0
}

// keepChanges returns the state of the change log; nil if none is recorded.
func (c *clusterState) keepChanges(records bool) *changesState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !records {
		c.changes = nil
		c.demands.clear()
		return nil
	}
	if c.changes == nil {
		c.changes = newChangesState()
	}
	return c.changes
}

// keepHealth returns the state of the members' health; nil if they are not surveyed.
func (c *clusterState) keepHealth(watched bool) *healthState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !watched {
		c.health = nil
	} else if c.health == nil {
		c.health = newHealthState()
	}
	return c.health
}

func (c *clusterState) watched() *healthState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.health
}

func (j *jobState) setNext(t time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.next = t
}

func (j *jobState) start() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running = time.Now()
	j.moved.Store(new(j.running))
}

func (j *jobState) idle() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.running.IsZero() {
		j.noteRunLocked(page.RunStopped, "")
	}
	j.running = time.Time{}
}

// succeed records that this daemon completed the job.
func (j *jobState) succeed(took time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.noteRunLocked(page.RunSucceeded, "")
	j.running, j.lastErr, j.notAllowed = time.Time{}, nil, ""
	j.lastSuccess, j.seconds = time.Now(), took.Seconds()
}

// settled records that a daemon completed the tick.
func (j *jobState) settled() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lastErr = nil
}

func (j *jobState) fail(reason string, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.lastErr == nil {
		j.failing = time.Now()
	}
	j.noteRunLocked(page.RunFailed, err.Error())
	j.running, j.lastErr = time.Time{}, err
	j.failures[reason]++
}

// deny records that the credentials do not allow the job, and reports whether that is the first time since
// the start or a reload. A success does not count: a prune with nothing to remove needs no permission.
func (j *jobState) deny(why string) (news bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.noteRunLocked(page.RunSkipped, why)
	news, j.wasDenied = !j.wasDenied, true
	j.running, j.lastErr, j.notAllowed = time.Time{}, nil, why
	return news
}

func (j *jobState) allow() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.notAllowed, j.wasDenied = "", false
}
