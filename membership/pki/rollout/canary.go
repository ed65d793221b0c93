package rollout

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership/rolling"
)

const (
	canaryInterval = 200 * time.Millisecond
	// canaryTimeout is the API server's for a request. It outlasts the restart of a single member.
	canaryTimeout = time.Minute
	// cleanupTimeout bounds the removal of the canary's key.
	cleanupTimeout = 3 * time.Second
)

// A CanaryCount is what became of the canary's writes.
type CanaryCount struct {
	Writes int `json:"writes"`
	Failed int `json:"failed"`
	// SlowestMillis is the longest time that a write took.
	SlowestMillis int64 `json:"slowest_ms"`
}

func (c *CanaryCount) add(more CanaryCount) {
	c.Writes, c.Failed = c.Writes+more.Writes, c.Failed+more.Failed
	c.SlowestMillis = max(c.SlowestMillis, more.SlowestMillis)
}

// CanaryTotal returns the count of all machines that have finished a plan. A command that is killed loses the
// count of its last step.
func CanaryTotal(status *plan.Status) (sum CanaryCount) {
	for _, party := range status.Parties {
		for _, s := range party.Steps {
			var c CanaryCount
			if s.Name == StepName(ActionVerify, party.Party) && json.Unmarshal(s.Result,
				&c) == nil {
				sum.add(c)
			}
		}
	}
	return sum
}

// A canary writes one key through all members, with etcd's own client and without retries.
type canary struct {
	key  string
	say  func(format string, a ...any)
	stop context.CancelFunc
	done sync.WaitGroup

	mu    sync.Mutex
	count CanaryCount
}

func startCanary(key string, a probe.Access, say func(string, ...any)) *canary {
	c := &canary{key: key, say: say, stop: func() {}}
	c.reconnect(a)
	return c
}

func (c *canary) reconnect(a probe.Access) {
	c.close()
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	c.done.Go(func() {
		for ctx.Err() == nil {
			if err := c.write(ctx, a); err != nil && ctx.Err() == nil {
				c.note(0, err)
				_ = wait.Sleep(ctx, time.Second)
			}
		}
	})
}

// write writes until ctx ends. It returns an error if it cannot log in.
func (c *canary) write(ctx context.Context, a probe.Access) error {
	conf := clientv3.Config{
		Endpoints: a.Endpoints, Username: a.Username, Password: a.Password, Logger: zap.NewNop(),
		DialOptions: a.DialOptions,
	}
	if strings.HasPrefix(a.Endpoints[0], "https://") {
		conf.TLS = a.TLS
	}
	if a.Username != "" {
		conf.DialTimeout = rolling.SayEvery
	}
	client, err := clientv3.New(conf)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	for ctx.Err() == nil {
		begun := time.Now()
		bounded, cancel := context.WithTimeout(ctx, canaryTimeout)
		_, err := client.Put(bounded, c.key, "")
		cancel()
		if ctx.Err() == nil {
			c.note(time.Since(begun), err)
		}
		_ = wait.Sleep(ctx, canaryInterval)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, _ = client.Delete(ctx, c.key) // otherwise the next plan removes it
	return nil
}

func (c *canary) note(took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count.add(CanaryCount{Writes: 1, SlowestMillis: took.Milliseconds()})
	if err != nil {
		if c.count.Failed++; c.count.Failed == 1 {
			term.Warn(c.say, "a canary write failed: %s", probe.ErrorMessage(err))
		}
	}
}

// take returns the count since the last call.
func (c *canary) take() (count CanaryCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count, c.count = c.count, CanaryCount{}
	return count
}

func (c *canary) close() {
	c.stop()
	c.done.Wait()
}
