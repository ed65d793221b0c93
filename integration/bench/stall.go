package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

// stalls measures the slowest write while a member is asked for hashes, at -mb and four times as much.
func (b *bench) stalls() {
	r := &rig{dir: b.TempDir(), etcd: lab.StartEtcd(b, lab.EtcdOptions{
		UnsafeNoFsync: true,
		ExtraArgs:     []string{"--quota-backend-bytes=34359738368", "--compaction-sleep-interval=1ms"},
	})}
	r.newIdentity(b)
	defer r.etcd.Stop(0)
	r.fill(b, 0, b.mb, false)
	b.measureStalls(r, b.mb)
	r.fill(b, b.mb, 4*b.mb, false)
	b.measureStalls(r, 4*b.mb)
}

func (b *bench) measureStalls(r *rig, mb int) {
	w := newWriter(b, r.etcd)
	w.rate = 100
	rec := r.startProver(b)
	defer func() { _ = rec.Stop() }()
	slowest := func(during func()) float64 {
		var done atomic.Bool
		time.AfterFunc(200*time.Millisecond, func() { during(); done.Store(true) })
		return 1000 * slices.Max(w.run(time.Minute, done.Load).latencies)
	}
	health := func(hashed bool, more ...string) func() { return func() { r.runHealth(b, hashed, more...) } }
	syscall.Sync()
	w.run(time.Second, nil)
	without := slowest(func() { time.Sleep(4 * time.Second) })
	report := func(during string, ms float64) {
		limit := max(100, 3*without)
		b.add(figure{
			what: fmt.Sprintf("slowest write at %d MB during %s", mb, during), value: ms, format: "%.0f ms",
			target: fmt.Sprintf("≤ %.0f ms", limit), ok: ms <= limit, detail: fmt.Sprintf("%.0f ms without", without),
		})
	}
	report("`steward health`, without a kept hash", slowest(health(false)))
	at := w.put()
	w.run(time.Second, nil)
	r.compactEtcd(b, at)
	report("`steward health`, after a compaction", slowest(health(true)))
	report("a proof", slowest(func() {
		for rec.Prove(); int64(rec.Status().Proof) != at; {
			time.Sleep(50 * time.Millisecond)
		}
	}))
	if n := r.etcd.ComputedHashes(b); n > 0 {
		b.Fatalf("the member has computed %d hashes", n)
	}
	b.add(figure{
		what: fmt.Sprintf("`steward health --fresh-hash` at %d MB: longest time without a write", mb), target: "none",
		value: r.longestPause(b, health(true, "--fresh-hash")), format: "%.1f s", ok: true,
	})
}

// runHealth runs `steward health` without this host's daemon, and checks whether it got a hash.
func (r *rig) runHealth(b *bench, hashed bool, more ...string) {
	config := filepath.Join(r.dir, "health.yaml")
	if err := os.WriteFile(config, []byte("listen: "+lab.NoListener+"\n"), 0o600); err != nil {
		b.Fatalf("%v", err)
	}
	out, err := exec.Command(filepath.Join(lab.Root(), "bin", "steward"), append([]string{
		"health", "-o", "json", "--config", config, "--endpoints", r.etcd.Endpoint(0),
	}, more...)...).CombinedOutput()
	if !strings.Contains(string(out), `"db_`) || strings.Contains(string(out), `"hash":`) != hashed {
		b.Fatalf("steward health: %v, want a hash: %t: %s", err, hashed, out)
	}
}

// startProver starts a recorder with a store of its own, which takes a proof only on request.
func (r *rig) startProver(b *bench) *recordtest.Recorder {
	st, err := store.Open(b.Context(), store.Config{URL: "file://" + b.TempDir()})
	if err != nil {
		b.Fatalf("%v", err)
	}
	rp, err := repotest.TrustingAnybody(repo.Open(b.Context(), st, "bench"))
	to, keyErr := envelope.ParseRecipients([]string{r.recipient})
	if err = errors.Join(err, keyErr); err != nil {
		b.Fatalf("%v", err)
	}
	rec, err := recordtest.Start(recorder.Options{
		Repo: rp, Recipients: to, SpoolDir: b.TempDir(),
		Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: r.etcd.Endpoints()}},
	})
	if err != nil {
		b.Fatalf("%v", err)
	}
	return rec
}

// longestPause returns the most seconds between two successful writes. Unlike a writer's, they may time out.
func (r *rig) longestPause(b *bench, during func()) (seconds float64) {
	var done atomic.Bool
	go func() { during(); done.Store(true) }()
	for cli, last := r.etcd.Client(b), time.Now(); !done.Load(); time.Sleep(10 * time.Millisecond) {
		_, err := cli.Put(b.Context(), "pause", "1")
		if seconds = max(seconds, time.Since(last).Seconds()); err == nil {
			last = time.Now()
		}
	}
	return seconds
}

// compactEtcd returns when the member has finished, and so has the compaction's hash.
func (r *rig) compactEtcd(b *bench, at int64) {
	if _, err := r.etcd.Client(b).Compact(b.Context(), at, clientv3.WithCompactPhysical()); err != nil {
		b.Fatalf("compact: %v", err)
	}
}
