package main

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/meter"
	"etcd-steward/internal/wait"
)

// What the defaults keep, right before a snapshot.
const (
	keptSegments  = 30_240
	newSegments   = 2_160
	keptSnapshots = 40
	masters       = 3
)

// A meteredSite is a cluster whose store counts requests.
type meteredSite struct {
	rig
	meter    meter.Meter
	second   meter.Meter // of the copy, if there is one
	config   string
	commands map[string]meter.Cost
	hour     meter.Cost
}

// storeCost measures what commands and three daemons ask of the store, at the defaults and at ten times the
// age.
func (b *bench) storeCost() {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	young, old := b.startMetered(keptSegments), b.startMetered(10*keptSegments)
	young.measureCommand(b, "backup verify", "--identity", young.identity)
	add := b.runDaemons(young, old)
	add("three daemons: requests an hour", 1740, "%.0f", func(s *meteredSite) float64 { return float64(s.hour.Requests) })
	add("MB downloaded an hour", 10, "%.1f", func(s *meteredSite) float64 { return float64(s.hour.Bytes) / 1e6 })
	add("overwrites an hour", 450, "%.0f", func(s *meteredSite) float64 { return float64(s.hour.Overwrites) })
	for _, c := range []struct {
		name  string
		limit float64
	}{{"health", 12}, {"backup list", 12}, {"restore data-dir", 55}, {"keys get", 55}, {"backup verify", 600}} {
		add("`"+c.name+"`: requests in sequence", c.limit, "%.0f",
			func(s *meteredSite) float64 { return float64(s.commands[c.name].Sequence) })
	}
}

// copyCost measures three daemons that also fill a copy, twelve times as often as by default.
func (b *bench) copyCost() {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	young, old := b.startMetered(keptSegments), b.startMetered(10*keptSegments)
	for _, s := range []*meteredSite{young, old} {
		server := httptest.NewServer(&s.second)
		b.Cleanup(server.Close)
		s.second.Bucket.CopyFrom(&s.meter.Bucket)
		config := fmt.Appendf(forge.Must(os.ReadFile(s.config)),
			"copies: [{store: %q, s3: {endpoint: %q}, schedule: '*/5 * * * *'}]\n", meter.URL, server.URL)
		if err := os.WriteFile(s.config, config, 0o600); err != nil {
			b.Fatalf("%v", err)
		}
		s.measureCommand(b, "backup copy", "--to", "second")
	}
	add := b.runDaemons(young, old)
	add("three daemons with a copy: MB downloaded an hour", 25, "%.1f",
		func(s *meteredSite) float64 { return float64(s.hour.Bytes) / 1e6 })
}

// runDaemons measures an hour of both sites. Its result adds a figure of the young one, and their ratio.
func (b *bench) runDaemons(young, old *meteredSite,
) func(string, float64, string, func(*meteredSite) float64) {
	// Whole rounds of the daemons' observation, and less than the hour after which they list more.
	window := time.Duration(min(b.rounds, 11)) * 5 * time.Minute
	fmt.Fprintf(os.Stderr, "bench: running the daemons for %v\n", window)
	var wg sync.WaitGroup
	for _, s := range []*meteredSite{young, old} {
		defer s.startDaemons(b)()
		wg.Go(func() { s.measureHour(b, window) })
	}
	wg.Wait()
	return func(what string, limit float64, format string, of func(*meteredSite) float64) {
		v := of(young)
		b.add(figure{what: what, target: "≤ " + number(limit), value: v, format: format, ok: v <= limit})
		if aged := of(old); aged > 0 {
			b.add(figure{
				what: "the same at ten times the age, as a ratio", target: "≤ 1.30", value: aged / v,
				format: "%.2f", ok: aged/v <= 1.3, detail: fmt.Sprintf(format, aged),
			})
		}
	}
}

// startMetered fills a store with a snapshot of etcd and a generated past, and measures the commands.
func (b *bench) startMetered(segments int) *meteredSite {
	s := &meteredSite{rig: rig{dir: b.TempDir()}, commands: map[string]meter.Cost{}}
	s.etcd = lab.StartEtcd(b, lab.EtcdOptions{Version: "3.6", UnsafeNoFsync: true})
	s.newIdentity(b)
	server, policy := httptest.NewServer(&s.meter), forge.Must(s.policy())
	b.Cleanup(server.Close)
	s.config = filepath.Join(s.dir, "config.yaml")
	if err := os.WriteFile(s.config, fmt.Appendf(nil, `store: %s
s3: {endpoint: %q}
encryption: {recipients: [%s]}
trust: {hosts: [%q]}
listen: 127.0.0.1:0
clusters:
  - name: main
    endpoints: [%q]
    verify: {schedule: never}
    prune: {schedule: never}
    retention: {last: 50, any_moment: 960h}
`, meter.URL, server.URL, s.recipient, policy.Pins()[0].Pin, s.etcd.Endpoint(0)), 0o600); err != nil {
		b.Fatalf("%v", err)
	}
	s.addRevisions(b, 0, segments-newSegments)
	b.took(s.program("steward", s.dir, "backup", "create"))
	s.addRevisions(b, segments-newSegments, newSegments)
	r := forge.Must(repo.Open(b.Context(), s.meter.Open(b), "main")).Trusting(policy)
	snapshot, _ := forge.Must(r.Catalog(b.Context())).Newest()
	last := snapshot.Revision + newSegments
	h := s.meter.NewHistory(b, policy, snapshot.Timeline, last)
	h.Recipients = forge.Must(envelope.ParseRecipients([]string{s.recipient}))
	h.Fill = &lab.FillOptions{ValueSize: 16}
	unread := object.Revision(1)
	if segments > keptSegments { // it is not verified
		unread = snapshot.Revision
	}
	h.Names(2, unread)
	h.Segments(unread+1, last)
	for i := range object.Revision(keptSnapshots - 1) {
		h.Snapshot(2 + i*snapshot.Revision/keptSnapshots)
	}
	// As a daemon or a verification leaves it.
	if err := repo.RenewSummary(b.Context(), r, forge.Must(r.FoldedCatalog(b.Context()))); err != nil {
		b.Fatalf("store the summary: %v", err)
	}
	h.Began = h.Began.Add(time.Since(h.TimeOf(last))) // or the recorder would seem to lag
	h.Mark(last)
	s.measureCommands(b)
	for info, err := range r.Store().List(b.Context(), "successors/", "") { // the restored cluster never runs
		if err != nil {
			b.Fatalf("list the successors: %v", err)
		}
		_ = r.Store().Delete(b.Context(), info.Key)
	}
	return s
}

func (s *meteredSite) addRevisions(b *bench, first, n int) {
	s.etcd.Stop(0)
	lab.FillOffline(b, s.etcd.DataDir(0), lab.FillOptions{First: first, Keys: n, ValueSize: 16})
	s.etcd.Restart(b, 0)
	s.etcd.WaitHealthy(b)
}

func (s *meteredSite) program(name, state string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(lab.Root(), "bin", name), append(args, "--config", s.config)...)
	cmd.Env = append(os.Environ(), "STATE_DIRECTORY="+state, "CACHE_DIRECTORY="+state,
		"AWS_ACCESS_KEY_ID=meter", "AWS_SECRET_ACCESS_KEY=meter")
	return cmd
}

func (s *meteredSite) measureCommands(b *bench) {
	s.measureCommand(b, "health")
	s.measureCommand(b, "backup list")
	s.measureCommand(b, "keys get", lab.FillOptions{}.Key(0), "--identity", s.identity)
	s.measureCommand(b, "restore data-dir", "--identity", s.identity, "--data-dir", filepath.Join(s.dir, "restored"),
		"--name", "m1", "--initial-cluster", "m1=http://localhost:2380", "--initial-advertise-peer-urls",
		"http://localhost:2380", "--yes")
}

func (s *meteredSite) measureCommand(b *bench, name string, args ...string) {
	var out []byte
	var err error
	cmd, began := s.program("steward", s.dir, append(strings.Fields(name), args...)...), time.Now()
	s.commands[name] = s.meter.Measure(func() { out, err = cmd.CombinedOutput() })
	if err != nil {
		b.Fatalf("%s: %v: %s", name, err, out)
	}
	fmt.Fprintf(os.Stderr, "bench: %s: %v, %v\n", name, s.commands[name], time.Since(began))
}

func (s *meteredSite) startDaemons(b *bench) (stop func()) {
	var all []*lab.Process
	for i := range masters {
		state := b.TempDir()
		b.took(exec.Command("cp", "-p", filepath.Join(s.dir, "signing-key"), state))
		d := lab.Start(b, fmt.Sprint("stewardd-", i), s.program("stewardd", state))
		lab.Eventually(b, 2*time.Minute, "stewardd has listed the store", func() error {
			if text := d.Printed(); !strings.Contains(text, "store reachable") {
				return errors.New(text)
			}
			return nil
		})
		all = append(all, d)
	}
	return func() {
		for _, d := range all {
			if d.Ended() {
				b.Fatalf("stewardd has ended: %s", d.Printed())
			}
			d.Stop()
		}
	}
}

// measureHour scales a window with two writes a second to an hour. It adds what each daemon lists once an
// hour, which is no more than `health` lists.
func (s *meteredSite) measureHour(b *bench, window time.Duration) {
	cli := s.etcd.Client(b)
	write := func(d time.Duration) {
		end := time.Now().Add(d)
		for time.Now().Before(end) && wait.Sleep(b.Context(), time.Second/2) == nil {
			_, _ = cli.Put(b.Context(), "/counter", time.Now().String())
		}
	}
	write(time.Minute) // the daemons' start is no regular cost
	var copied meter.Cost
	c := s.meter.Measure(func() { copied = s.second.Measure(func() { write(window) }) })
	fmt.Fprintf(os.Stderr, "bench: daemons: %v; in the copy: %v\n", c, copied)
	c.Bytes += copied.Bytes
	hourly := func(n int) int { return n * 60 / int(window.Minutes()) }
	s.hour = meter.Cost{
		Requests: hourly(c.Requests) + masters*s.commands["health"].Listings,
		Bytes:    hourly(c.Bytes) + masters*s.commands["health"].Listed, Overwrites: hourly(c.Overwrites),
	}
}
