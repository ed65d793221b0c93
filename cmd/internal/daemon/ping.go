package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/wait"
)

const (
	// pingEvery is also how long a daemon runs before its first ping, so that a crash loop sends none.
	pingEvery = 2 * time.Minute
	// listingStale is two of the longest intervals of observe.
	listingStale = 10 * time.Minute
	// pauseForgotten is the age of the newest backup at which a pause no longer excuses it.
	pauseForgotten = 12 * time.Hour
)

// overdue are the warnings that show a job's work to be missing, even on a daemon that stays ready.
var overdue = []health.Kind{health.BackupStale, "record-lag", "copy-lag", "copy-store"}

// ofOwnMember are the jobs that fail when one master's member does. The other masters do without them.
var ofOwnMember = []string{"snapshot", "defrag", "heal"}

// pingWhileInOrder requests the dead man's switch until loop ends.
func (c *cluster) pingWhileInOrder(loop context.Context, ping func(context.Context) error) {
	state, log := &c.state.channels, c.log.With("job", "ping")
	every := min(2*c.channels.after, pingEvery)
	state.pinged.CompareAndSwap(nil, new(time.Now()))
	for withheld := false; wait.Sleep(loop, every/8) == nil; {
		if time.Since(*state.pinged.Load()) < every {
			continue
		}
		why := c.checkOrder(time.Now())
		if why == nil {
			state.pinged.Store(new(time.Now()))
			why = c.checkAccess(loop)
		}
		if why != nil {
			if !withheld && loop.Err() == nil {
				log.Warn("pings withheld", "reason", why)
			}
			withheld = true
			continue
		}
		err := ping(loop)
		if loop.Err() != nil {
			return
		}
		if state.pingFailed.Store(err != nil); err != nil {
			log.Error("ping not delivered", "error", err)
		} else if withheld {
			log.Info("pings resumed")
		}
		withheld = false
	}
}

// checkAccess asks for a document that every role can read. A daemon that only waits would otherwise learn
// of revoked keys at its next listing.
func (c *cluster) checkAccess(loop context.Context) error {
	if c.repositoryURL.Load() == nil {
		return errors.New("the store is not open yet")
	}
	ctx, cancel := context.WithTimeout(loop, observeLimit)
	defer cancel()
	if _, err := c.repo.Store().Head(ctx, "repository.json"); !errors.Is(err, store.NotFound) {
		return err
	}
	return nil
}

// checkOrder returns an error unless every enabled job is known to be in order.
func (c *cluster) checkOrder(now time.Time) error {
	if unknown := c.unknownAt(now); unknown != "" {
		return errors.New("nothing recent is known about " + unknown)
	}
	if silent := c.pulse.silent(); len(silent) > 0 {
		return errors.New(silent[0])
	}
	if c.state.isSnapshotStuck(now) {
		return errors.New("the snapshot makes no progress")
	}
	in := c.state.intent(now)
	if in.stage == planStalled || in.isStuckRestore() {
		return errors.New(in.describe())
	}
	for _, j := range c.failingJobs(now) {
		if !slices.Contains(ofOwnMember, j.Job) || j.Host == c.host && !in.excuses(jobFailing) {
			return fmt.Errorf("job %s fails on %s", j.Job, j.Host)
		}
	}
	if c.health != nil && c.health.lacksQuorum() && !in.excuses(health.QuorumLost) {
		return errors.New("etcd has no quorum")
	}
	isPaused := c.state.pause.current(now).Holds(now) &&
		now.Sub(c.state.lastHeld().backup.Newest) < pauseForgotten
	for _, f := range c.state.backupFindings(now) {
		switch {
		case in.excuses(f.Kind), isPaused && (f.Kind == health.BackupStale || f.Kind == "copy-lag"):
		case f.NotReady != "", f.Severity == health.Critical, slices.Contains(overdue, f.Kind):
			return fmt.Errorf("%s [%s]", f.Text, f.Kind)
		}
	}
	return nil
}

// unknownAt returns what this daemon has not examined recently, so that the lack of a finding proves nothing.
func (c *cluster) unknownAt(now time.Time) string {
	if c.health != nil {
		v := c.health.lastView()
		if v == nil || now.Sub(v.At) > time.Duration(c.cfg.Health.Interval)+surveyStale {
			return "the members"
		}
	}
	if r := c.state.recorderFacts(); r != nil && r.Through.IsZero() {
		return "the change log"
	}
	c.state.mu.Lock()
	defer c.state.mu.Unlock()
	for name, s := range c.state.copies {
		if !s.asked {
			return "copy " + name
		}
	}
	if now.Sub(c.state.held.backup.Read) > listingStale {
		return "the store"
	}
	return ""
}

func (c *clusterState) isSnapshotStuck(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.jobs["snapshot"]
	return j != nil && !j.runningSince().IsZero() && now.Sub(*j.moved.Load()) > standstillMax
}
