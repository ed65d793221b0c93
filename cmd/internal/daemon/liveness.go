package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/wait"
)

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
