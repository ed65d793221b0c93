package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/integration/lab"
)

// Time counts as linear, and memory as flat, if the largest input stays within these ratios of the smallest.
const (
	linearMax = 1.5
	flatMax   = 1.5
)

// scaling is what one command took for each size of its input.
type scaling struct {
	command       string
	seconds, anon []float64
}

// measure adds the median time and the highest memory of some rounds.
func (s *scaling) measure(rounds int, run func() (seconds, anonMB float64)) {
	var seconds, anon []float64
	for range rounds {
		took, mb := run()
		seconds, anon = append(seconds, took), append(anon, mb)
	}
	s.seconds, s.anon = append(s.seconds, median(seconds)), append(s.anon, slices.Max(anon))
}

// scaleSegments measures the commands that list the change log, while that grows to `most` segments of one
// revision. The restore and the verification read every segment. The store is a directory in memory: the
// lab's S3 server would take most of the time, and minutes to list them.
func (b *bench) scaleSegments(most int) {
	r := &rig{
		dir: b.TempDir(), directory: b.memoryDir(), cluster: "segments",
		etcd: lab.StartEtcd(b, lab.EtcdOptions{Version: "3.6"}),
	}
	defer b.remove(r.directory)
	defer debug.SetGCPercent(debug.SetGCPercent(2000)) // or writing the segments mostly collects garbage
	r.newIdentity(b)
	b.took(r.backUp())
	r.etcd.Stop(0)
	rp, snap := b.onlyBackup(r)
	changes := eventLog{
		keys: 10_000, valueSize: 400, recipient: r.recipient,
		began: time.Now().Add(-time.Duration(most)*time.Second - time.Hour),
	}
	list, restore := &scaling{command: "backup list"}, &scaling{command: "restore data-dir"}
	prune, verify := &scaling{command: "backup prune --dry-run"}, &scaling{command: "backup verify --all"}
	daemon, copying := &scaling{command: "stewardd"}, &scaling{command: "backup copy"}
	history := &scaling{command: "keys history"}
	var sizes []float64
	target, have := filepath.Join(r.dir, "restored"), int64(snap.Revision)
	for n := most / 100; n <= most; n *= 10 {
		last := int64(snap.Revision) + int64(n)
		var g errgroup.Group
		for _, half := range [][2]int64{{have, (have + last) / 2}, {(have + last) / 2, last}} {
			g.Go(func() error { return changes.put(b.Context(), rp, snap.Timeline, half[0]+1, half[1]) })
		}
		if err := g.Wait(); err != nil {
			b.Fatalf("write the change log: %v", err)
		}
		have, sizes = last, append(sizes, float64(n))
		measure := func(s *scaling, cmd func() *exec.Cmd) {
			s.measure(b.rounds, func() (float64, float64) {
				defer b.remove(target)
				return b.took(cmd())
			})
		}
		measure(list, func() *exec.Cmd { return r.steward("backup", "list") })
		measure(restore, func() *exec.Cmd { return r.restore(target, "--to-revision", fmt.Sprint(last)) })
		measure(prune, func() *exec.Cmd { return r.steward("backup", "prune", "--dry-run") })
		measure(verify, func() *exec.Cmd { return r.steward("backup", "verify", "--all") })
		measure(history, func() *exec.Cmd {
			return r.steward("keys", "history", "--identity", r.identity, lab.FillOptions{}.Key(7))
		})
		daemon.measure(b.rounds, func() (float64, float64) { return r.firstListing(b) })
		copying.measure(b.rounds, func() (float64, float64) { return r.copyAgain(b) })
	}
	b.reportScaling("segments", sizes, list, restore, prune, verify, daemon, copying, history)
}

// firstListing measures stewardd, with the memory settings of its unit, until it has read the store. Its
// snapshot job lists the store at the same time, and has nothing to do.
func (r *rig) firstListing(b *bench) (seconds, anonMB float64) {
	began, stop, peak := time.Now(), make(chan struct{}), make(chan float64, 1)
	d := r.startStewardd(b, "observer", `snapshot: {schedule: "0 0 1 1 *"}, changes: {enabled: false}, `+
		`endpoints: [`+r.etcd.Endpoint(0)+`]`, "GOMEMLIMIT=100MiB", "GOGC=50")
	defer d.Stop()
	go func() { peak <- watchAnon(d.PID(), stop) }()
	lab.Eventually(b, 10*time.Minute, "stewardd has listed the store", func() error {
		if text := d.Printed(); !d.Ended() && !strings.Contains(text, "store reachable") {
			return errors.New(text)
		}
		return nil
	})
	if close(stop); d.Ended() {
		b.Fatalf("stewardd has ended: %s", d.Printed())
	}
	return time.Since(began).Seconds(), <-peak
}

// copyAgain measures a copy to a store that has everything, as the scheduled job mostly finds it.
func (r *rig) copyAgain(b *bench) (seconds, anonMB float64) {
	second := b.memoryDir()
	defer b.remove(second)
	b.took(exec.Command("cp", "-al", filepath.Join(r.directory, r.cluster), second))
	return b.took(r.steward("backup", "copy", "--to", second))
}

// reportScaling compares the largest size with the smallest.
func (b *bench) reportScaling(unit string, sizes []float64, all ...*scaling) {
	end := len(sizes) - 1
	between := fmt.Sprintf("at %s %s against %s", number(sizes[end]), unit, number(sizes[0]))
	for _, s := range all {
		each := s.seconds[end] / sizes[end] / (s.seconds[0] / sizes[0])
		b.add(figure{
			what:   fmt.Sprintf("`%s` %s: time for each", s.command, between),
			target: fmt.Sprintf("≤ %.2f", linearMax), value: each, format: "%.2f", ok: each <= linearMax,
			detail: list(s.seconds) + " s",
		})
		grown := s.anon[end] / s.anon[0]
		b.add(figure{
			what:   fmt.Sprintf("`%s` %s: anonymous memory", s.command, between),
			target: fmt.Sprintf("≤ %.2f", flatMax), value: grown, format: "%.2f", ok: grown <= flatMax,
			detail: list(s.anon) + " MB",
		})
	}
}
