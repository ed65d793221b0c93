package main

import (
	"bufio"
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
)

const (
	livePairs = 120
	liveSlice = 2 * time.Second // longer than a segment takes to fill
	// livePause lets the upload of a segment end before the other watcher's slice.
	livePause = 100 * time.Millisecond
)

// A liveSide has what the slices under one kind of watcher measured.
type liveSide struct{ p50, p90, p99, etcdCPU []float64 }

func (side *liveSide) measure(b *bench, r *recordRig, w *writer) {
	pid := r.etcd.Members[0].Proc.PID()
	before := cpuOf(b, pid)
	s := w.run(liveSlice, nil)
	at := func(percent int) float64 { return 1000 * s.latencies[len(s.latencies)*percent/100] }
	side.p50, side.p90 = append(side.p50, at(50)), append(side.p90, at(90))
	side.p99 = append(side.p99, at(99))
	side.etcdCPU = append(side.etcdCPU, 100*(cpuOf(b, pid)-before)/s.seconds)
	time.Sleep(livePause)
}

// live compares what etcd's clients pay for a recorder that is not behind with what they pay for any watch.
//
// The machine's speed drifts within seconds, so the slices of a pair must follow each other at once. Each
// watcher therefore has an etcd of its own, and the writes alternate. The watchers change places halfway.
func (b *bench) live() {
	r, other := b.startRecording(), b.startRecording()
	w, otherWriter := newWriter(b, r.etcd), newWriter(b, other.etcd)
	var ours, bare liveSide
	for range 2 {
		r, other, w, otherWriter = other, r, otherWriter, w
		r.slice = liveSlice
		r.begin(b, w, "live")
		d := r.resume(b, w)
		otherWriter.run(liveSlice, nil)
		stop := b.startBareWatch(other.etcd.Endpoint(0), otherWriter.revision.Load())
		otherWriter.run(liveSlice, nil)
		for range livePairs / 4 { // every other pair begins with stewardd
			bare.measure(b, other, otherWriter)
			ours.measure(b, r, w)
			ours.measure(b, r, w)
			bare.measure(b, other, otherWriter)
		}
		stop()
		d.Stop()
	}
	other.etcd.Stop(0)
	const what = "while stewardd records 5,000 writes/s of 1 KiB, against a bare watch: "
	b.pairs(what+"put latency, p50", 1.10, "ms", ours.p50, bare.p50)
	b.pairs("the same: p90", 1.10, "ms", ours.p90, bare.p90)
	b.pairs("the same: p99", 0, "ms", ours.p99, bare.p99)
	b.pairs("the same: etcd's CPU", 1.05, "% of a core", ours.etcdCPU, bare.etcdCPU)
	b.shortFlush(r, w)
}

// shortFlush measures what `flush: 1s` costs, and how much can be lost with it.
func (b *bench) shortFlush(r *recordRig, w *writer) {
	cpu, lags := map[time.Duration][]float64{}, []float64{}
	for range b.rounds {
		for _, r.flush = range []time.Duration{recordFlush, time.Second} {
			r.configure(b, r.cluster)
			d := r.resume(b, w)
			before := cpuOf(b, d.PID())
			s := w.run(recordSlice, nil)
			cpu[r.flush] = append(cpu[r.flush], 100*(cpuOf(b, d.PID())-before)/s.seconds)
			if r.flush == time.Second {
				r.settle(b, s.last)
				lags = append(lags, slices.Max(s.lags(r.segments(b))))
			}
			d.Stop()
		}
	}
	b.ratioIn("% of a core", "stewardd's CPU at that rate with `flush: 1s`, against 10s", 1.5,
		"1s", cpu[time.Second], "10s", cpu[recordFlush])
	b.limit("from a write to its segment in the store with `flush: 1s`, the longest", 1.5, "s", lags)
}

// pairs adds the median of paired ratios with its interval. The upper end must meet the limit; 0 is none.
func (b *bench) pairs(what string, limit float64, unit string, ours, bare []float64) {
	var ratios []float64
	for i := range ours {
		ratios = append(ratios, ours[i]/bare[i])
	}
	low, high := medianInterval(ratios)
	f := figure{
		what: what, target: "none", value: median(ratios), ok: high <= limit,
		format: "%.2f" + fmt.Sprintf(" (%.2f to %.2f)", low, high),
		detail: fmt.Sprintf("stewardd %s; bare watch %s %s", list(ours), list(bare), unit),
	}
	if limit > 0 {
		f.target = fmt.Sprintf("upper end ≤ %.2f", limit)
	}
	b.add(f)
}

// medianInterval returns a confidence interval of at least 95% for the median of six or more values. It
// assumes no distribution: the number of values below the median is binomial.
func medianInterval(values []float64) (low, high float64) {
	sorted, n := slices.Sorted(slices.Values(values)), len(values)
	k, exactly := 0, math.Pow(0.5, float64(n)) // the probability that exactly k values lie below
	for atMost := exactly; ; k++ {
		exactly *= float64(n-k) / float64(k+1)
		if atMost += exactly; atMost > 0.025 {
			return sorted[k], sorted[n-1-k]
		}
	}
}

// startBareWatch runs bareWatch in a process of its own, which is scheduled as stewardd is.
func (b *bench) startBareWatch(endpoint string, from int64) (stop func()) {
	cmd := exec.CommandContext(b.Context(), "/proc/self/exe", "-bare-watch", endpoint, fmt.Sprint(from))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, err = bufio.NewReader(out).ReadString('\n')
	}
	if err != nil {
		b.Fatalf("start a bare watch: %v", err)
	}
	yields(b, cmd.Process.Pid, unix.SCHED_BATCH, daemonNice)
	return func() {
		_ = cmd.Process.Kill()
		if _ = cmd.Wait(); cmd.ProcessState.Exited() {
			b.Fatalf("the bare watch ended before its slice")
		}
	}
}

// bareWatch discards all events. It prints a line once it watches, and returns only with an error.
func bareWatch(endpoint string, from object.Revision) error {
	conn, err := grpc.NewClient(endpoint[len("http://"):],
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	o := recorder.WatchOptions{From: from, Whole: 16 << 20}
	s, err := recorder.OpenWatch(context.Background(), conn, o)
	for first := true; err == nil; first = false {
		if _, err = s.Next(); first {
			fmt.Println("watching")
		}
	}
	return err
}
