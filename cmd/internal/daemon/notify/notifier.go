// Package notify sends messages about new and resolved problems to the services that shoutrrr supports, and
// pings dead man's switches. The daemons of a cluster agree through the store on which one sends a message.
// Without the store each one sends its own, since a duplicate is better than silence.
//
// URLs are secrets. No error and no log line of this package contains one, or any text from a server.
package notify

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// The rate limit of a daemon: a burst of messages, then one per refill. News wait; they are not dropped.
const (
	burst  = 5
	refill = 5 * time.Minute
)

// retryAfter is the pause after a failed delivery.
const retryAfter = time.Minute

// Options are the settings of a round. They change when the daemon reloads its config.
type Options struct {
	Cluster, Host string
	Targets       []Target
	// After is how long a problem must last to be announced.
	After time.Duration
	// Documents are those of the cluster's repository; nil while it is not open.
	Documents *object.Documents
	Log       *slog.Logger
}

// A Notifier announces the problems of one cluster. It is safe for concurrent use.
type Notifier struct {
	file    string
	deliver func(context.Context, Target, string) error // Send, except in tests
	failing atomic.Bool

	mu     sync.Mutex
	loaded bool
	saved  string // the content of file
	memory
	tried  time.Time           // the last delivery
	failed time.Time           // the last time that news reached no target
	missed map[Target][]string // messages that only other targets have received
}

// memory is the part of a Notifier that survives a restart.
type memory struct {
	Problems map[string]*tracked `json:"problems"`
	Ledger   ledger              `json:"ledger"`   // the last one known
	Unshared bool                `json:"unshared"` // the store lacks changes of Ledger
	Refilled time.Time           `json:"refilled"` // when a whole burst is allowed again
}

// New returns a Notifier that keeps its state in a file.
func New(file string) *Notifier {
	return &Notifier{file: file, deliver: Send, missed: map[Target][]string{}}
}

// Failing reports whether the last delivery failed for any target.
func (n *Notifier) Failing() bool { return n.failing.Load() }

// Round records an observation, and sends at most one new message with all the news that are due.
func (n *Notifier) Round(ctx context.Context, o Options, seen Observation) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := seen.At.Round(0) // the wall clock, as in the ledger
	n.loadMemory(o.Log, now)
	defer n.saveMemory(o.Log)
	n.trackProblems(seen, now, o.After)

	if n.Refilled.After(now.Add(burst * refill)) {
		n.Refilled = now // the clock was set back
	}
	allowed := now.Sub(n.failed).Abs() >= retryAfter && n.Refilled.Sub(now) <= (burst-1)*refill
	var due []*tracked
	if n.needsLedger(o.Host, now) {
		n.updateLedger(ctx, o, now, func(l ledger) { due = l.claimNews(n.Problems, o.Host, now, allowed) })
	}
	switch {
	case len(due) > 0:
		n.announce(ctx, o, due, now)
	case len(n.missed) > 0 && now.Sub(n.tried).Abs() >= retryAfter:
		n.broadcast(ctx, o, "", now)
	}
	for key, p := range n.Problems {
		if p.Phase == gone && !n.Ledger[key].Open {
			delete(n.Problems, key)
		}
	}
}

// announce sends the news that this daemon has claimed. If no target receives them, other daemons can try.
func (n *Notifier) announce(ctx context.Context, o Options, due []*tracked, now time.Time) {
	sent := n.broadcast(ctx, o, compose(o.Cluster, o.Host, due), now)
	if sent {
		if n.Refilled.Before(now) {
			n.Refilled = now
		}
		n.Refilled = n.Refilled.Add(refill)
	} else {
		n.failed = now
	}
	n.updateLedger(ctx, o, now, func(l ledger) { l.settleNews(due, o.Host, now, sent) })
}

// maxMissed limits the messages that wait for one target. The oldest are dropped.
const maxMissed = 10

// broadcast sends each target what it has missed, and then the message, if there is one. It reports whether
// any target has received everything.
func (n *Notifier) broadcast(ctx context.Context, o Options, message string, now time.Time) (sent bool) {
	ctx, cancel := context.WithTimeout(ctx, sendLimit)
	defer cancel()
	left := make([][]string, len(o.Targets))
	var wg sync.WaitGroup
	for i, t := range o.Targets {
		if left[i] = n.missed[t]; message != "" {
			left[i] = append(left[i], message)
		}
		wg.Go(func() {
			for ; len(left[i]) > 0; left[i] = left[i][1:] {
				err := n.deliver(ctx, t, left[i][0])
				if partial, ok := errors.AsType[partialError](err); ok {
					o.Log.Error("recipient refused", "target", t.String(), "error", partial)
				} else if err != nil {
					o.Log.Error("notification not delivered", "target", t.String(), "error", err,
						"hint", hint.F("test the URLs with: {stewardd test-notify}"))
					return
				}
				o.Log.Info("notification sent", "target", t.String(), "subject", subject(left[i][0]))
			}
		})
	}
	wg.Wait()
	failed := false
	for _, rest := range left {
		sent, failed = sent || len(rest) == 0, failed || len(rest) > 0
	}
	n.failing.Store(failed)
	n.tried = now
	clear(n.missed)
	for i, rest := range left {
		if !sent && message != "" {
			rest = rest[:len(rest)-1] // the news are still due
		}
		if len(rest) > 0 {
			n.missed[o.Targets[i]] = rest[max(0, len(rest)-maxMissed):]
		}
	}
	return sent
}

// maxMemory bounds the file of a Notifier.
const maxMemory = 16 << 20

// loadMemory reads the file once. The time while the daemon was down does not count as a problem's absence.
func (n *Notifier) loadMemory(log *slog.Logger, now time.Time) {
	if n.loaded {
		return
	}
	n.loaded = true
	text, err := input.ReadFile(n.file, maxMemory)
	if err == nil {
		err = json.Unmarshal(text, &n.memory)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warn("state of notifications not read", "file", n.file, "error", err)
		n.memory = memory{}
	}
	kept := map[string]*tracked{}
	for _, p := range n.Problems {
		if p != nil {
			p.first, p.counted, kept[p.identifier()] = p.Since, now, p
		}
	}
	n.Problems = kept
	if n.Ledger == nil {
		n.Ledger = ledger{}
	}
}

// saveMemory writes the file if its content has changed. Without it, a restart can lose a message about a
// resolved problem.
func (n *Notifier) saveMemory(log *slog.Logger) {
	text, err := json.Marshal(n.memory)
	if err == nil && string(text) == n.saved {
		return
	}
	n.saved = string(text)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(n.file), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(n.file, text, 0o600)
	}
	if err != nil {
		log.Warn("state of notifications not saved", "file", n.file, "error", err)
	}
}
