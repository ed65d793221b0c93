package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

const (
	absentRevisions = 50_000
	absentRate      = 10_000 // of the writes during an absence, which are not measured
	catchUpRate     = 2000   // of the writes during a catch-up
	catchUpMaxMB    = 500
)

// catchUps measures how stewardd returns from an absence: first with a database that holds little else, then
// with a large one. A duration runs from the start of the process until the last missing revision is in the
// store. The slice in which it catches up is compared with the next one, in which it records live.
func (b *bench) catchUps() {
	r := b.startRecording()
	w := newWriter(b, r.etcd)
	w.rate = catchUpRate
	r.begin(b, w, "small")
	var small, idle, busy catchUpTimes
	for range b.rounds {
		r.compact(b, w)
		r.catchUp(b, w, &small, nil).Stop()
	}
	small.report(b, "on an idle etcd with a small database", 1.5)

	mb := min(b.mb, catchUpMaxMB)
	lab.Fill(b, w.cli, lab.FillOptions{Keys: mb * 1e6 / perKey, ValueSize: valueBytes, Prefix: "/large/"})
	w.rate = catchUpRate
	r.begin(b, w, "large")
	var p90, cpu [2][]float64 // while catching up, and while recording live
	slice := func(i int) {
		w.rate = catchUpRate
		before := cpuOf(b, r.etcd.Members[0].Proc.PID())
		s := w.run(r.slice, nil)
		cpu[i] = append(cpu[i], cpuOf(b, r.etcd.Members[0].Proc.PID())-before)
		p90[i] = append(p90[i], 1000*s.latencies[len(s.latencies)*90/100])
	}
	for range b.rounds {
		r.compact(b, w)
		r.catchUp(b, w, &idle, nil).Stop()
		d := r.catchUp(b, w, &busy, func() { slice(0) })
		slice(1)
		d.Stop()
	}
	idle.report(b, fmt.Sprintf("on an idle etcd with %d MB of other keys", mb), 1.5)
	busy.report(b, "under 2,000 writes/s", 2)
	b.ratioIn("ms", "put latency, 90th percentile, of the 10 s with that catch-up, against recording live", 2,
		"catching up", p90[0], "live", p90[1])
	b.ratio("etcd's CPU time in those 10 s, against recording live", 1.1,
		"catching up", cpu[0], "live", cpu[1])
}

// catchUpTimes are the durations of catch-ups, and the methods of their rounds.
type catchUpTimes struct {
	seconds []float64
	anon    []float64 // stewardd's peak, in MB
	methods []string
}

func (c *catchUpTimes) report(b *bench, when string, limit float64) {
	v := median(c.seconds)
	b.add(figure{
		what: "catching up with 50,000 revisions of 1 KiB " + when, target: fmt.Sprintf("≤ %g s", limit),
		value: v, format: "%.2f s", ok: v <= limit,
		detail: fmt.Sprintf("median of %s; by %s; anonymous memory %s MB", list(c.seconds),
			strings.Join(c.methods, ", "), list(c.anon)),
	})
}

// compact removes the history that is recorded, so that the database does not grow from round to round.
func (r *recordRig) compact(b *bench, w *writer) {
	if through := r.through(b); through > 1 {
		if _, err := w.cli.Compact(b.Context(), through-1, clientv3.WithCompactPhysical()); err != nil {
			b.Fatalf("compact: %v", err)
		}
	}
}

var catchUpMethod = regexp.MustCompile(`missing revisions read.*?(staggered watches|snapshot)`)

// catchUp writes during an absence, starts stewardd, calls meanwhile, and waits until the absence is stored.
func (r *recordRig) catchUp(b *bench, w *writer, times *catchUpTimes, meanwhile func()) *lab.Process {
	w.rate = absentRate
	absence := w.run(absentRevisions*time.Second/absentRate, nil)
	syscall.Sync()
	began := time.Now()
	d := r.startDaemon(b)
	stop, peak := make(chan struct{}), make(chan float64)
	go func() { peak <- watchAnon(d.PID(), stop) }()
	if meanwhile != nil {
		meanwhile()
	}
	r.settle(b, absence.last)
	close(stop)
	times.anon = append(times.anon, <-peak)
	segs := r.segments(b)
	slices.SortFunc(segs, func(a, z stored) int { return cmp.Compare(a.first, z.first) })
	have := absence.first - 1
	for _, s := range segs {
		if s.first <= have+1 && s.last > have && have < absence.last {
			if have = s.last; have >= absence.last {
				times.seconds = append(times.seconds, s.at.Sub(began).Seconds())
			}
		}
	}
	if have < absence.last {
		b.Fatalf("the change log has a gap after revision %d: %s", have, d.Tail(4096))
	}
	for _, m := range catchUpMethod.FindAllStringSubmatch(d.Tail(1<<16), -1) {
		if !slices.Contains(times.methods, m[1]) {
			times.methods = append(times.methods, m[1])
		}
	}
	return d
}
