package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"etcd-steward/integration/lab"
)

// sizesRate is the writes a second of the part sizes.
const sizesRate = 100

// rounds are the values of the figures that both the parts sizes and previous have.
type rounds struct {
	backup, backupAnon, slowestWrite []float64
	restore, restoreAnon             []float64
	lag, daemonAnon, daemonCPU       []float64
}

// sizes measures what an operator asks, at a twentieth and half of -mb, at -mb and at four times as much.
func (b *bench) sizes() {
	r := b.startEmpty()
	defer r.etcd.Stop(0)
	filled := 0
	for _, mb := range []int{b.mb / 20, b.mb / 2, b.mb, 4 * b.mb} {
		r.fill(b, filled, mb, false)
		filled, r.cluster, b.column = mb, fmt.Sprint("mb", mb), number(float64(mb))+" MB"
		b.measureSize(r)
	}
}

func (b *bench) measureSize(r *rig) {
	w := newWriter(b, r.etcd)
	w.rate = sizesRate
	backupRequests := r.countRequests(b, r.backUp()) // each timed backup is then compared with an earlier one
	stored := r.storedMB(b)
	var v rounds
	for range b.rounds {
		r.timeBackup(b, w, &v)
	}
	r.timeRecording(b, w, &v)
	target := filepath.Join(r.dir, "restored")
	plain := filepath.Join(r.dir, "plain.db")
	b.took(r.backUp(), exec.Command(lab.Tool(b, "etcdctl"), "--endpoints", r.etcd.Endpoint(0), "snapshot", "save", plain))
	var stock []float64
	b.inTurn(func() { r.timeDataDir(b, &v) }, func() {
		s, _ := b.took(b.etcdutlRestore(plain, target))
		stock = append(stock, s)
		b.remove(target)
	})
	b.remove(plain)
	restoreRequests := r.countRequests(b, r.restore(target))
	start := r.timeStart(b, target)
	b.remove(target)
	b.remove((&recordRig{rig: r}).objects())

	b.cell("writes at risk: the longest time from a write to the store", "%.1f s", 12, slices.Max, v.lag)
	b.cell("time of `restore data-dir`", "%.1f s", 0, median, v.restore)
	b.cell("the same against `etcdutl` with a local, plain file", "%.2f", 0.5, median, ratios(v.restore, stock))
	b.cell("time that etcd then needs to start (one round)", "%.1f s", 0, median, []float64{start})
	b.cell("time of a snapshot", "%.1f s", 0, median, v.backup)
	b.cell("etcd's slowest write during a snapshot", "%.0f ms", 0, slices.Max, v.slowestWrite)
	b.cell("memory of a snapshot", "%.0f MB", 120, slices.Max, v.backupAnon)
	b.cell("memory of a restore", "%.0f MB", 150, slices.Max, v.restoreAnon)
	b.cell("memory of stewardd between snapshots", "%.0f MB", 100, slices.Max, v.daemonAnon)
	b.cell("stewardd's share of one core between snapshots", "%.1f %%", 0, slices.Max, v.daemonCPU)
	b.cell("size of a snapshot in the store", "%.0f MB", 0, median, []float64{stored})
	b.cell("S3 requests of a snapshot", "%.0f", 0, median, []float64{backupRequests})
	b.cell("S3 requests of a restore", "%.0f", 0, median, []float64{restoreRequests})
}

// cell adds a figure in the current column. A limit of 0 is no target.
func (b *bench) cell(what, format string, limit float64, of func([]float64) float64, values []float64) {
	f := figure{what: what, column: b.column, target: "none", value: of(values), format: format, detail: list(values)}
	if limit > 0 {
		f.target, f.ok = "≤ "+fmt.Sprintf(format, limit), f.value <= limit
	}
	b.add(f)
}

func (r *rig) timeBackup(b *bench, w *writer, v *rounds) {
	var done atomic.Bool
	written := make(chan *sliceOf)
	go func() { written <- w.run(time.Hour, done.Load) }()
	s, mb := b.took(r.backUp())
	done.Store(true)
	v.backup, v.backupAnon = append(v.backup, s), append(v.backupAnon, mb)
	v.slowestWrite = append(v.slowestWrite, 1000*slices.Max((<-written).latencies))
}

func (r *rig) timeDataDir(b *bench, v *rounds) {
	target := filepath.Join(r.dir, "restored")
	defer b.remove(target)
	s, mb := b.took(r.restore(target))
	v.restore, v.restoreAnon = append(v.restore, s), append(v.restoreAnon, mb)
}

// timeRecording runs stewardd with its default flush. Each round is one such interval.
func (r *rig) timeRecording(b *bench, w *writer, v *rounds) {
	store := &recordRig{rig: r}
	d := r.startStewardd(b, "master", `snapshot: {schedule: "0 0 1 1 *"}, endpoints: [`+r.etcd.Endpoint(0)+`]`,
		"GOMEMLIMIT=100MiB", "GOGC=50") // as in its unit
	defer d.Stop()
	begun := w.put()
	w.run(3*time.Minute, func() bool { return store.through(b) >= begun })
	var written []*sliceOf
	for range b.rounds {
		before, stop, peak := cpuOf(b, d.PID()), make(chan struct{}), make(chan float64)
		go func() { peak <- watchAnon(d.PID(), stop) }()
		s := w.run(recordFlush, nil)
		close(stop)
		v.daemonCPU = append(v.daemonCPU, 100*(cpuOf(b, d.PID())-before)/s.seconds)
		written, v.daemonAnon = append(written, s), append(v.daemonAnon, <-peak)
	}
	store.settle(b, w.revision.Load())
	for _, s := range written {
		v.lag = append(v.lag, slices.Max(s.lags(store.segments(b))))
	}
}

// timeStart returns the seconds until etcd answers on a restored directory.
func (r *rig) timeStart(b *bench, dir string) float64 {
	client, began := "http://"+lab.FreeAddr(b), time.Now()
	etcd := lab.Start(b, "restored", exec.Command(lab.Tool(b, "etcd-3.6"), "--data-dir", dir,
		"--quota-backend-bytes=34359738368", "--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", "http://"+lab.FreeAddr(b)))
	defer etcd.Kill()
	lab.Eventually(b, 10*time.Minute, "the restored etcd answers", func() error {
		if !strings.Contains(etcd.Tail(1<<16), "ready to serve client requests") {
			return errors.New(etcd.Tail(1 << 10))
		}
		return nil
	})
	return time.Since(began).Seconds()
}

// countRequests runs a command through a proxy, which would disturb its time.
func (r *rig) countRequests(b *bench, cmd *exec.Cmd) float64 {
	var n atomic.Int64
	at := slices.Index(cmd.Args, "--s3-endpoint")
	cmd.Args = slices.Replace(cmd.Args, at, at+4, "--s3-endpoint", r.s3.Watch(func(*http.Request) { n.Add(1) }))
	b.took(cmd)
	return float64(n.Load())
}

func (r *rig) storedMB(b *bench) (mb float64) {
	err := filepath.Walk((&recordRig{rig: r}).objects(), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			mb += float64(info.Size()) / 1e6
		}
		return err
	})
	if err != nil {
		b.Fatalf("the size of the store: %v", err)
	}
	return mb
}

// previous compares the main figures with those of the previous release, in turn. The page does not show it.
func (b *bench) previous() {
	const limit = 1.1
	now, old := *b.start(), *b.start()
	now.cluster, old.cluster, old.programs = "now", "previous", previousPrograms
	w := newWriter(b, now.etcd)
	w.rate = sizesRate
	var ours, theirs rounds
	b.took(now.backUp(), old.backUp())
	inTurn := func(measure func(*rig, *rounds)) {
		b.inTurn(func() { measure(&now, &ours) }, func() { measure(&old, &theirs) })
	}
	inTurn(func(r *rig, v *rounds) { r.timeBackup(b, w, v) })
	b.took(now.restore(filepath.Join(now.dir, "warm")))
	b.remove(filepath.Join(now.dir, "warm"))
	inTurn(func(r *rig, v *rounds) { r.timeDataDir(b, v) })
	now.timeRecording(b, w, &ours)
	old.timeRecording(b, w, &theirs)
	compare := func(what, unit string, a, c []float64) { b.ratioIn(unit, what, limit, "now", a, "previous", c) }
	compare("writes at risk", "s", ours.lag, theirs.lag)
	compare("time of `restore data-dir`", "s", ours.restore, theirs.restore)
	compare("time of a snapshot", "s", ours.backup, theirs.backup)
	compare("memory of a snapshot", "MB", ours.backupAnon, theirs.backupAnon)
	compare("memory of a restore", "MB", ours.restoreAnon, theirs.restoreAnon)
	compare("memory of stewardd between snapshots", "MB", ours.daemonAnon, theirs.daemonAnon)
	compare("stewardd's share of one core between snapshots", "%", ours.daemonCPU, theirs.daemonCPU)
}
