package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"etcd-steward/internal/wait"
)

// notifier sends the daemon's status to systemd, if it runs (sd_notify(3)).
type notifier struct {
	log   *slog.Logger
	state *state
	pulse *pulse
	limit time.Duration // systemd's WatchdogSec=; 0 without
}

func newNotifier(s *state, p *pulse, log *slog.Logger) *notifier {
	limit, err := sd.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("systemd watchdog not used", "error", err)
	}
	return &notifier{log: log, state: s, pulse: p, limit: limit}
}

func (n *notifier) send(text string) {
	if _, err := sd.SdNotify(false, text); err != nil {
		n.log.Debug("systemd not notified", "error", err)
	}
}

func (n *notifier) ready()    { n.send(sd.SdNotifyReady + "\nSTATUS=" + n.status(time.Now())) }
func (n *notifier) stopping() { n.send(sd.SdNotifyStopping + "\nSTATUS=stopping") }

// reloading sends the time too, as systemd requires (sd_notify(3), MONOTONIC_USEC=).
func (n *notifier) reloading() { n.send(sd.SdNotifyReloading + "\n" + sd.SdNotifyMonotonicUsec()) }

// run notifies systemd's watchdog while all loops are alive.
func (n *notifier) run(ctx context.Context) error {
	every := 10 * time.Second
	if n.limit > 0 {
		every = min(every, n.limit/4)
	}
	warned := false
	for wait.Sleep(ctx, every) == nil {
		n.send("STATUS=" + n.status(time.Now()))
		if silent := n.pulse.silent(); len(silent) > 0 {
			if !warned {
				n.log.Error("component stalled, letting the systemd watchdog restart the daemon", "silent",
					silent)
			}
			warned = true
			continue
		}
		warned = false
		if n.limit > 0 {
			n.send(sd.SdNotifyWatchdog)
		}
	}
	return nil
}

// status returns the line that `systemctl status` shows.
func (n *notifier) status(now time.Time) string {
	var parts []string
	for name, c := range n.state.all() {
		parts = append(parts, name+": "+c.status(now))
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

func (c *clusterState) status(now time.Time) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, j := range c.jobs {
		if since := j.runningSince(); !since.IsZero() {
			return fmt.Sprintf("%s for %s", name, now.Sub(since).Round(time.Second))
		}
	}
	switch {
	case c.storeErr != nil:
		return "store unreachable"
	case !c.seen:
		return "starting"
	case c.held.newest == nil:
		return "no backup yet"
	}
	m := c.held.newest
	text := fmt.Sprintf("newest backup of %s at revision %d", c.held.newestTime().Format(time.RFC3339),
		m.Database.Revision)
	if c.changes != nil {
		text += ", " + c.changes.summary(now)
	}
	return text
}

func (j *jobState) runningSince() time.Time {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.running
}

// pulse tracks which loops of the daemon are alive, for the health page and systemd's watchdog.
type pulse struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// staleAfter is how long a loop can be silent. Several times beatEvery tolerates a busy host.
const staleAfter = 45 * time.Second

func newPulse() *pulse { return &pulse{last: map[string]time.Time{}} }

// beat records that the loop is alive.
func (p *pulse) beat(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last[id] = time.Now()
}

// beatDuring beats until ctx ends or stop is called. A task that ignores the end of its context becomes
// silent, so that the watchdog restarts the daemon.
func (p *pulse) beatDuring(ctx context.Context, id string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			p.beat(id)
			_ = wait.Sleep(ctx, beatEvery)
		}
	}()
	return func() { cancel(); <-ended }
}

// sleep waits for d or until ctx ends, and beats meanwhile.
func (p *pulse) sleep(ctx context.Context, id string, d time.Duration) {
	defer p.beatDuring(ctx, id)()
	_ = wait.Sleep(ctx, d)
}

// forget removes a loop that has ended.
func (p *pulse) forget(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.last, id)
}

// silent returns the loops that have not beaten for staleAfter.
func (p *pulse) silent() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ids []string
	for id, at := range p.last {
		if quiet := time.Since(at); quiet > staleAfter {
			ids = append(ids, fmt.Sprintf("%s: silent for %s", id, quiet.Round(time.Second)))
		}
	}
	slices.Sort(ids)
	return ids
}
