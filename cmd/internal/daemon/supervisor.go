package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/wait"
)

// Limits of a stop. TimeoutStopSec= in stewardd.service is longer than their sum.
const (
	stopGrace  = 10 * time.Second // for running jobs to finish
	stopLimit  = 25 * time.Second // for cancelled jobs to clean up, and for recorders to store their data
	drainLimit = 8                // old generations with running jobs
)

// supervisor owns the clusters' loops. A reload starts a new generation of them. The loops of the old one
// end, and its running attempts finish with their old config.
type supervisor struct {
	path      string
	flags     []config.Flag
	log       *slog.Logger
	logging   *logging
	state     *state
	pulse     *pulse
	server    *server
	notifier  *notifier
	reload    chan struct{}
	signals   chan os.Signal
	boot      verify.Boot
	drillEtcd []string
	stopErr   error

	generations []*generation // the last is current
	counter     int
}

// generation holds the clusters of one config.
type generation struct {
	stopLoops context.CancelFunc
	stopWork  context.CancelFunc
	ended     chan struct{}
	stores    map[string]store.Config // by cluster
}

// done reports whether all loops of the generation have ended.
func (g *generation) done() bool {
	select {
	case <-g.ended:
		return true
	default:
		return false
	}
}

// run handles reloads until ctx ends.
func (s *supervisor) run(ctx context.Context) error {
	const id = "supervisor"
	s.notifier.ready()
	for {
		s.pulse.beat(id)
		select {
		case <-ctx.Done():
			s.pulse.forget(id)
			s.stopErr = s.stop()
			return nil
		case <-s.reload:
			answerReload(s.reloadConfig())
		case <-time.After(beatEvery):
			s.forgetEnded()
		}
	}
}

// reloadConfig applies the new config, or keeps the old one if that fails.
func (s *supervisor) reloadConfig() (isApplied bool) {
	s.notifier.reloading()
	defer s.notifier.ready()
	cfg, err := config.Load(s.path, s.flags...)
	if err == nil {
		err = s.apply(cfg)
	}
	s.state.setReload(err == nil)
	if err != nil {
		s.log.Error("config not reloaded, keeping the old one", "error", err, "hint", hintOf(err))
		return false
	}
	s.log.Info("config reloaded")
	return true
}

// apply replaces the current config. All errors are found before anything changes.
func (s *supervisor) apply(cfg *config.Config) error {
	s.forgetEnded()
	if len(s.generations) > drainLimit {
		return fmt.Errorf("jobs of %d older configs are still running", drainLimit)
	}
	var clusters []*cluster
	names := map[string]bool{}
	s.counter++
	for i := range cfg.Clusters {
		c, err := prepare(cfg, &cfg.Clusters[i])
		if err != nil {
			return err
		}
		c.log = s.log.With("cluster", c.name)
		c.pulse, c.generation, c.boot, c.drillEtcd = s.pulse, s.counter, s.boot, s.drillEtcd
		clusters = append(clusters, c)
		names[c.name] = true
	}
	if err := s.tryStores(clusters); err != nil {
		return err
	}
	if err := s.server.listen(cfg); err != nil {
		return err
	}
	// Nothing can fail from here on.
	for _, c := range clusters {
		c.state = s.state.cluster(c.name)
	}
	s.logging.configure(cfg.Log.Level, cfg.Log.Format)
	for _, g := range s.generations {
		g.stopLoops()
	}
	s.state.keep(names)
	s.generations = append(s.generations, startGeneration(clusters, s.state.keepFleet(cfg)))
	return nil
}

func startGeneration(clusters []*cluster, fleet *fleetReader) *generation {
	loops, stopLoops := context.WithCancel(context.Background())
	work, stopWork := context.WithCancel(context.Background())
	g := &generation{
		stopLoops: stopLoops, stopWork: stopWork, ended: make(chan struct{}),
		stores: map[string]store.Config{},
	}
	var wg sync.WaitGroup
	for _, c := range clusters {
		g.stores[c.name] = c.storeCfg
		wg.Go(func() { c.run(loops, work) })
	}
	if fleet != nil {
		wg.Go(func() { fleet.run(loops) })
	}
	go func() {
		defer close(g.ended)
		wg.Wait()
	}()
	return g
}

func (s *supervisor) forgetEnded() {
	var left []*generation
	for _, g := range s.generations {
		if !g.done() {
			left = append(left, g)
			continue
		}
		g.stopLoops()
		g.stopWork()
	}
	s.generations = left
}

// stop ends all loops, and cancels running work after stopGrace or another signal. Cancelled work has
// stopLimit to clean up.
func (s *supervisor) stop() error {
	all := make(chan struct{})
	go func() {
		defer close(all)
		for _, g := range s.generations {
			<-g.ended
		}
	}()
	for _, g := range s.generations {
		g.stopLoops()
	}
	grace, limit := time.NewTimer(stopGrace), time.NewTimer(stopGrace+stopLimit)
	defer grace.Stop()
	defer limit.Stop()
	for {
		select {
		case <-all:
			for _, g := range s.generations {
				g.stopWork()
			}
			return nil
		case <-s.signals:
			grace.Reset(0)
		case <-grace.C:
			s.log.Info("cancelling running jobs")
			for _, g := range s.generations {
				g.stopWork()
			}
		case <-limit.C:
			return errors.New("a job did not stop in time; the next start cleans up")
		}
	}
}

// reloadMark exists while Reload waits. The daemon removes it after a success, and renames it otherwise.
func reloadMark() (waiting, failed string) {
	dir := cmp.Or(config.StateDirectory(), "/var/lib/steward")
	return filepath.Join(dir, "reload"), filepath.Join(dir, "reload.failed")
}

// Reload sends SIGHUP to a daemon, and waits for the result. Check cannot replace that, because many versions
// of systemd pass no credentials to ExecReload=.
func Reload(ctx context.Context, pid int) error {
	if pid <= 0 { // it would name a group of processes
		return errors.New("invalid process ID")
	}
	waiting, failed := reloadMark()
	_ = os.Remove(failed)
	unmarked := os.WriteFile(waiting, nil, 0o600) // a full disk must not prevent the signal
	if err := cmp.Or(syscall.Kill(pid, syscall.SIGHUP), unmarked); err != nil {
		return err
	}
	answered, err := wait.Until(ctx, 50*time.Millisecond, 50*time.Second, func() (bool, error) {
		_, err := os.Lstat(waiting)
		return err != nil, nil
	})
	if err == nil && (!answered || os.Remove(failed) == nil) {
		return errors.New("the daemon has not applied the configuration: its log has the reason")
	}
	return err
}

func answerReload(isApplied bool) {
	if waiting, failed := reloadMark(); isApplied {
		_ = os.Remove(waiting)
	} else {
		_ = os.Rename(waiting, failed)
	}
}
