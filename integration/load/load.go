// Package load writes to a cluster as an application would, and counts the writes that fail or are lost.
//
// It uses etcd's own client as configured by the caller, and never repeats a write. Writes are sent when they
// are due, whether or not earlier ones have been answered.
package load

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/integration/lab"
)

// Options say what a Writer writes.
type Options struct {
	Prefix   string        // of the keys, which no other writer may share; "" means "/load/"
	Rate     int           // writes per second; 0 means 200
	Deadline time.Duration // of each write; 0 means a minute
}

// A Writer puts a new key with each write.
type Writer struct {
	stop   func()
	mu     sync.Mutex
	report Report
}

// A Failure is a write for which the client returned an error.
type Failure struct {
	At  time.Time // when it was due
	Err error
}

func (f Failure) String() string { return fmt.Sprintf("%s %v", f.At.Format("15:04:05.000"), f.Err) }

// A Report is the outcome of all writes of a Writer.
type Report struct {
	Acknowledged int
	Failed       []Failure

	prefix string
	writes []acknowledged
}

type acknowledged struct {
	key     string
	due     time.Time
	latency time.Duration
}

// Start writes until Stop is called or the test ends.
func Start(t lab.T, conf clientv3.Config, o Options) *Writer {
	t.Helper()
	conf.Logger = cmp.Or(conf.Logger, zap.NewNop())
	cli, err := clientv3.New(conf)
	if err != nil {
		t.Fatalf("connect the writer: %v", err)
	}
	o = Options{cmp.Or(o.Prefix, "/load/"), cmp.Or(o.Rate, 200), cmp.Or(o.Deadline, time.Minute)}
	w := &Writer{report: Report{prefix: o.Prefix}}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		start, interval := time.Now(), time.Second/time.Duration(o.Rate)
		for i := 0; ; i++ {
			// A periodic writer would leave gaps in which a short outage always goes unnoticed.
			due := start.Add(time.Duration(i)*interval + rand.N(interval))
			select {
			case <-stopped:
				return
			case <-time.After(time.Until(due)):
			}
			running.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), o.Deadline)
				defer cancel()
				w.putKey(ctx, cli, fmt.Sprintf("%s%09d", o.Prefix, i), due)
			})
		}
	})
	w.stop = sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
		_ = cli.Close()
	})
	t.Cleanup(w.stop)
	return w
}

func (w *Writer) putKey(ctx context.Context, cli *clientv3.Client, key string, due time.Time) {
	_, err := cli.Put(ctx, key, key)
	latency := time.Since(due)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.report.Failed = append(w.report.Failed, Failure{due, err})
		return
	}
	w.report.Acknowledged++
	w.report.writes = append(w.report.writes, acknowledged{key, due, latency})
}

// Await returns when n more writes have been acknowledged.
func (w *Writer) Await(t lab.T, n int) {
	t.Helper()
	count := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.report.Acknowledged
	}
	n += count()
	lab.Eventually(t, time.Minute, "acknowledged writes", func() error {
		if missing := n - count(); missing > 0 {
			return fmt.Errorf("%d missing", missing)
		}
		return nil
	})
}

// Stop waits for the writes in flight and closes the connections. It can be called more than once.
func (w *Writer) Stop() Report {
	w.stop()
	return w.report
}

// StopAll stops writers whose prefixes all begin with prefix, and returns the sum of their reports.
func StopAll(prefix string, writers ...*Writer) Report {
	sum := Report{prefix: prefix}
	for _, w := range writers {
		r := w.Stop()
		sum.Failed, sum.writes = append(sum.Failed, r.Failed...), append(sum.writes, r.writes...)
	}
	sum.Acknowledged = len(sum.writes)
	return sum
}

// Between returns the report of the writes that were due in a period.
func (r Report) Between(from, to time.Time) Report {
	outside := func(at time.Time) bool { return at.Before(from) || !at.Before(to) }
	r.Failed = slices.DeleteFunc(slices.Clone(r.Failed), func(f Failure) bool { return outside(f.At) })
	r.writes = slices.DeleteFunc(slices.Clone(r.writes), func(a acknowledged) bool { return outside(a.due) })
	r.Acknowledged = len(r.writes)
	return r
}

// Latency returns a quantile (0.5: the median, 1: the maximum) of the acknowledged writes' latencies. Each
// counts from when the write was due.
func (r Report) Latency(quantile float64) time.Duration {
	if len(r.writes) == 0 {
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(r.writes), func(a, b acknowledged) int {
		return cmp.Compare(a.latency, b.latency)
	})
	return sorted[int(quantile*float64(len(sorted)-1))].latency
}

// String returns the counts, the latencies and the first failures.
func (r Report) String() string {
	at := func(q float64) time.Duration { return r.Latency(q).Round(100 * time.Microsecond) }
	s := fmt.Sprintf("%d acknowledged, %d failed; p50 %v, p99 %v, max %v", r.Acknowledged, len(r.Failed),
		at(0.5), at(0.99), at(1))
	for _, f := range r.Failed[:min(len(r.Failed), 10)] {
		s += "\n  " + f.String()
	}
	return s
}

// Lost returns the keys of the acknowledged writes that the cluster does not have.
func (r Report) Lost(t lab.T, cli *clientv3.Client) (keys []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), lab.Busy(time.Minute))
	defer cancel()
	resp, err := cli.Get(ctx, r.prefix, clientv3.WithPrefix())
	if err != nil {
		t.Fatalf("read the written keys: %v", err)
	}
	values := map[string]string{}
	for _, kv := range resp.Kvs {
		values[string(kv.Key)] = string(kv.Value)
	}
	for _, w := range r.writes {
		if values[w.key] != w.key {
			keys = append(keys, w.key)
		}
	}
	return keys
}
