package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

var mNotifyOK = metric("notify_ok",
	"0 if a URL is invalid or the last delivery of this daemon failed, else 1.", "channel")

var notifyHint = hint.F("fix the file (see docs/monitoring/README.md), then run: {stewardd check-config}")

// channels are the URLs of one cluster with one config. An invalid URL does not stop the daemon: backups
// matter more than messages about them.
type channels struct {
	targets    []notify.Target
	targetsErr error
	after      time.Duration
	ping       *notify.Switch
	pingErr    error

	documents atomic.Pointer[object.Documents] // nil until the repository is open
}

// channelState is the state of a cluster's notifications. It survives reloads.
type channelState struct {
	mu         sync.Mutex
	notifier   *notify.Notifier
	current    *channels
	pingFailed atomic.Bool
	pinged     atomic.Pointer[time.Time] // the last attempt, or the start
}

func readChannels(cfg *config.Config, cl *config.Cluster) *channels {
	ch := &channels{after: time.Duration(cfg.Notify.After)}
	ch.targets, ch.targetsErr = readTargets(cfg)
	url, err := cl.PingURL()
	if ch.pingErr = err; url != "" {
		if ch.ping, err = notify.ParseSwitch(strings.TrimSpace(url)); err != nil {
			ch.pingErr = fail.New(fail.Usage, fmt.Errorf("%s: %w", cl.Ping.URLFile, err), notifyHint)
		}
	}
	return ch
}

// readTargets returns the valid URLs, even with an error.
func readTargets(cfg *config.Config) ([]notify.Target, error) {
	text, err := cfg.NotifyURLs()
	if err != nil || cfg.Notify.URLsFile == "" {
		return nil, err
	}
	targets, err := notify.ParseTargets(text)
	if err != nil {
		err = fail.New(fail.Usage, fmt.Errorf("%s: %w", cfg.Notify.URLsFile, err), notifyHint)
	}
	return targets, err
}

// startChannels starts the loops of notifications and pings. Both run apart from the jobs and from
// the watchdog. A message in progress outlasts a reload.
func (c *cluster) startChannels(loop, work context.Context, wg *sync.WaitGroup) {
	ch, state := c.channels, &c.state.channels
	notifier := state.configure(ch, c.cfg.NotifyState())
	for _, err := range []error{ch.targetsErr, ch.pingErr} {
		if err != nil {
			c.log.Error("URL not usable", "error", err, "hint", hintOf(err))
		}
	}
	if ch.ping != nil {
		wg.Go(func() { c.pingWhileInOrder(loop, ch.ping.Ping) })
	}
	o := notify.Options{
		Cluster: c.name, Host: c.host, Targets: ch.targets, After: ch.after, Log: c.log.With("job", "notify"),
	}
	wg.Go(func() {
		for ; loop.Err() == nil; _ = wait.Sleep(loop, min(ch.after/4, 15*time.Second)) {
			// Pings and alerts need the plan too, so this runs without targets as well.
			if seen, ok := c.observeWithPlan(loop); ok && len(ch.targets) > 0 {
				o.Documents = ch.documents.Load()
				notifier.Round(work, o, seen)
			}
		}
	})
}

// planLimit is how long a message waits for the store to show a plan.
const planLimit = 5 * time.Second

// observeWithPlan reads the newest plan if the cluster has an outage: the last listing can be minutes older
// than the plan. It reports false if that must wait for the first attempt to open the store.
func (c *cluster) observeWithPlan(loop context.Context) (notify.Observation, bool) {
	seen := c.state.observation(c.host, time.Now())
	if !slices.ContainsFunc(seen.Problems, isOfOutage) {
		return seen, true
	}
	if c.repositoryURL.Load() == nil {
		return seen, c.state.hasStoreFailed()
	}
	ctx, cancel := context.WithTimeout(loop, planLimit)
	defer cancel()
	c.shown.readPlan(ctx)
	return c.state.observation(c.host, time.Now()), loop.Err() == nil
}

// configure sets the current channels and returns the cluster's one notifier.
func (s *channelState) configure(ch *channels, file string) *notify.Notifier {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current = ch; s.notifier == nil {
		s.notifier = notify.New(file)
	}
	return s.notifier
}

func (s *channelState) collect(to sink) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ch := s.current
	if ch == nil {
		return
	}
	if len(ch.targets) > 0 || ch.targetsErr != nil {
		gauge(to, mNotifyOK, truth(ch.targetsErr == nil && !s.notifier.Failing()), "notify")
	}
	if ch.ping != nil || ch.pingErr != nil {
		gauge(to, mNotifyOK, truth(ch.pingErr == nil && !s.pingFailed.Load()), "ping")
	}
}

// SendTestMessage sends a message to every URL of the config at path, and prints each result.
func SendTestMessage(ctx context.Context, path string, out io.Writer) error {
	cfg, err := config.Resolve(config.Options{Path: path, NoEtcd: true})
	if err != nil {
		return err
	}
	if cfg.Notify.URLsFile == "" {
		return fail.New(fail.Usage, errors.New("no notification URLs configured"),
			"as root, write them to /etc/steward/credentials/notify-urls, or set notify.urls_file")
	}
	targets, err := readTargets(cfg)
	if err != nil {
		return err
	}
	host, _ := os.Hostname()
	failed := 0
	for _, t := range targets {
		result := "sent"
		if err := notify.Send(ctx, t, "TEST from stewardd on "+host+": notifications work"); err != nil {
			result, failed = err.Error(), failed+1
		}
		if _, err := fmt.Fprintf(out, "%s: %s\n", t, result); err != nil {
			return err
		}
	}
	if failed > 0 {
		return fail.New(fail.Failed, fmt.Errorf("delivery failed for %d of %d URLs", failed, len(targets)),
			"check these lines of "+cfg.Notify.URLsFile)
	}
	return nil
}
