package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/standby"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/wait"
)

// The metrics of this machine's standby.
var (
	mStandbyRevision = metric("standby_revision", "Newest revision in the standby.")
	mStandbyUpdated  = metric("standby_updated_timestamp_seconds",
		"When the standby last held the newest restore point.")
	mStandbyProvenAt = metric("standby_proven_revision",
		"Newest revision at which the standby has a member's HashKV.")
	mStandbyProven = metric("standby_proven_timestamp_seconds",
		"When a member reported the HashKV that the standby matches.")
	mStandbyDiverged = metric("standby_diverged",
		"1 once the standby has differed from a member's data, until the next snapshot.")
)

const (
	// standbyCycle is the time between two updates for each unit of CPU time: 2.5 % of one core.
	standbyCycle = 40
	// standbyRestMax bounds the time between two updates, since the CPU time of other jobs is counted too.
	// If the update has checked the file, that check still counts for a restore at the end of the rest.
	standbyRestMax = 9 * time.Minute
)

// refuseStandby refuses a standby on a master, unless the configuration allows it, and one in etcd's data.
func refuseStandby(cl *config.Cluster) error {
	if cl.StandbyDir() == "" {
		return nil
	}
	if why := whyMaster(cl); why != "" && !cl.Standby.AllowIdentityOnMaster {
		return fail.Refused(fmt.Errorf("cluster %s: refusing a standby on a master: %s", cl.Name, why),
			"keep it on another machine, with snapshot.schedule: never; or accept that an intruder here "+
				"can read every backup, with standby.allow_identity_on_master: true")
	}
	var dataDirs []string
	m := host.Detect("/")
	for i := range m.Etcds {
		if dir, err := m.Etcds[i].DataDir(); err == nil {
			dataDirs = append(dataDirs, dir)
		}
	}
	return standby.RefuseDataDir(cl.StandbyDir(), dataDirs...)
}

// keepStandby updates the cluster's standby, if it has one, until loop ends.
func keepStandby(loop context.Context, c *cluster) {
	o := standby.Options{Dir: c.cfg.StandbyDir(), Repo: c.repo.Repo, Identities: c.identities}
	if o.Dir == "" {
		return
	}
	log := c.log.With("job", "standby")
	var reported point.OlderUsersError
	o.OlderUsers = func(older *point.OlderUsersError) {
		if *older != reported {
			reported = *older
			log.Warn("standby has older users", "detail", older.Error())
		}
	}
	interval := min(time.Duration(c.cfg.Changes.Flush), standbyRestMax) // or health would call it stale
	for rest := interval; loop.Err() == nil; {
		if c.readPause(loop, pauseLimit) {
			_ = wait.Sleep(loop, min(interval, pausePoll))
			continue
		}
		began, used := time.Now(), cpuTime()
		ctx, cancel := context.WithTimeout(disk.WithWriteLimit(loop, c.disk), verifyLimit)
		status, err := standby.Update(ctx, o)
		cancel()
		if loop.Err() != nil {
			return
		}
		c.state.standby.record(status, err, log)
		if rest = min(2*rest, standbyRestMax); err == nil {
			rest = interval
		}
		_ = wait.Sleep(loop, max(rest, restAfter(cpuTime()-used, time.Since(began))))
	}
}

// restAfter returns how long to wait after an update, so that it keeps its share of a core.
func restAfter(cpu, took time.Duration) time.Duration {
	return min(cpu*standbyCycle-took, standbyRestMax)
}

// cpuTime returns the CPU time of the process.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// standbyState is the result of the last update.
type standbyState struct {
	mu     sync.Mutex
	status *health.Standby // nil without a standby; replaced, never changed
}

// configure begins with what an earlier run has left in dir, so that a divergence outlasts a restart.
func (s *standbyState) configure(dir string) {
	status := checkup.ReadStandby(dir)
	if dir != "" && (status == nil || status.Updated.IsZero()) {
		status = &health.Standby{Updated: time.Now()}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

func (s *standbyState) current() *health.Standby {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// record keeps the result of an update, and logs what is new.
func (s *standbyState) record(status standby.Status, err error, log *slog.Logger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, now := s.status, checkup.StandbyOf(status)
	if last == nil { // a reload has removed it
		return
	}
	if status.Updated.IsZero() { // its directory cannot be used
		*now = *last
	}
	if err != nil {
		now.Problem = err.Error()
	}
	s.status = now
	switch {
	case err != nil:
		log.Error("standby not updated", "error", err, "hint", standbyHint(err))
	case now.Divergence != "" && last.Divergence == "":
		log.Error("standby diverged", "evidence", now.Divergence)
	case now.ProvenRevision != last.ProvenRevision && now.ProvenRevision > 0:
		log.Info("standby proven", "revision", now.ProvenRevision)
	}
}

func standbyHint(err error) hint.Text {
	if errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EACCES) {
		return hint.F("standby.dir must belong to the daemon's user; outside /var/lib/steward it also needs ReadWritePaths= in a drop-in ({systemctl edit stewardd})")
	}
	return hintOf(err)
}

func (s *standbyState) pageModel() *page.Standby {
	st := s.current()
	if st == nil || st.Proven.IsZero() || st.Divergence != "" {
		return nil
	}
	return &page.Standby{Revision: st.Revision, ProvenRevision: st.ProvenRevision, Proven: st.Proven}
}

func (s *standbyState) collect(to sink) {
	st := s.current()
	if st == nil {
		return
	}
	gauge(to, mStandbyRevision, st.Revision)
	gauge(to, mStandbyDiverged, truth(st.Divergence != ""))
	if st.Revision > 0 {
		timestamp(to, mStandbyUpdated, st.Updated)
	}
	if !st.Proven.IsZero() {
		gauge(to, mStandbyProvenAt, st.ProvenRevision)
		timestamp(to, mStandbyProven, st.Proven)
	}
}
