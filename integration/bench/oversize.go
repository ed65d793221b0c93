package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/integration/lab"
)

const (
	largeRequests = "--max-request-bytes=104857600"
	largeSettle   = time.Minute      // after which etcd's memory is read
	largeSlice    = 30 * time.Second // in which its CPU time is, with stewardd and without
)

// oversize measures what values cost etcd that the change log cannot hold, or that come in very long
// messages: its memory, a minute after stewardd has met them, and its CPU time from then on, both against the
// same without stewardd.
func (b *bench) oversize() {
	for _, c := range []struct {
		what  string
		away  bool // written while stewardd does not run
		count int
		size  int
	}{
		{"one value of 70 MiB, written while stewardd records", false, 1, 70 << 20},
		{"150 values of 1 MiB, written while stewardd was away", true, 150, 1 << 20},
	} {
		cpu, grown, detail := b.oversizeOnce(c.away, c.count, c.size)
		b.add(figure{
			what: c.what + " (`" + largeRequests + "`): etcd a minute later, of one core", target: "≤ 5 %",
			value: cpu, format: "%.1f %%", ok: cpu <= 5, detail: detail,
		})
		b.add(figure{
			what: "the same, what etcd's own memory has grown by for it", target: "≤ 300 MB",
			value: grown, format: "%.0f MB", ok: grown <= 300, detail: detail,
		})
	}
}

func (b *bench) oversizeOnce(away bool, count, size int) (cpu, grown float64, detail string) {
	r := &recordRig{rig: &rig{dir: b.TempDir(), s3: lab.StartS3(b, lab.S3Options{})}, flush: recordFlush}
	r.etcd = lab.StartEtcd(b, lab.EtcdOptions{Version: "3.6", ExtraArgs: []string{largeRequests}})
	r.newIdentity(b)
	r.configure(b, fmt.Sprintf("oversize%d", count))
	d := r.startDaemon(b)
	r.await(b, 1)
	r.settle(b, putOf(b, r.etcd, 10, 1000))
	d.Stop()
	pid := r.etcd.Members[0].Proc.PID()
	alone := 0.0
	if !away { // what is written while stewardd runs costs memory without it, too
		alone = b.writeAlone(count, size)
	}

	idle := cpuOf(b, pid)
	time.Sleep(largeSlice)
	idle = 100 * (cpuOf(b, pid) - idle) / largeSlice.Seconds()

	if !away {
		d = r.startDaemon(b)
		r.settle(b, putOf(b, r.etcd, 1, 1))
	}
	before := memoryOf(b, pid)
	last := putOf(b, r.etcd, count, size)
	if away {
		before = memoryOf(b, pid)
		d = r.startDaemon(b)
	} else {
		last = putOf(b, r.etcd, 1, 1)
	}
	r.settle(b, last)
	if !away {
		r.await(b, 2) // behind the gap
	}
	time.Sleep(largeSettle)
	after, used := memoryOf(b, pid), cpuOf(b, pid)
	time.Sleep(largeSlice)
	used = 100 * (cpuOf(b, pid) - used) / largeSlice.Seconds()
	d.Stop()
	return used - idle, after.own - before.own - alone,
		fmt.Sprintf("CPU %.1f %%, without stewardd %.1f %%; memory %.0f MB, before %.0f MB; "+
			"the write alone adds %.0f MB; pages of the database %.0f MB, before %.0f MB", used, idle,
			after.own, before.own, alone, after.file, before.file)
}

// writeAlone is what the memory of an etcd that nobody watches has grown by a minute after the same writes.
func (b *bench) writeAlone(count, size int) float64 {
	c := lab.StartEtcd(b, lab.EtcdOptions{Version: "3.6", ExtraArgs: []string{largeRequests}})
	putOf(b, c, 10, 1000)
	pid := c.Members[0].Proc.PID()
	before := memoryOf(b, pid)
	putOf(b, c, count, size)
	time.Sleep(largeSettle)
	defer c.Stop(0)
	return memoryOf(b, pid).own - before.own
}

// await waits for so many full snapshots.
func (r *recordRig) await(b *bench, n int) {
	lab.Eventually(b, time.Minute, "a full snapshot is in the store", func() error {
		if have := r.backups(b); have < n {
			return fmt.Errorf("%d of %d", have, n)
		}
		return nil
	})
}

// putOf writes values that do not compress, and returns the last revision.
func putOf(b *bench, c *lab.Cluster, count, size int) (rev int64) {
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints(), Logger: zap.NewNop(),
		MaxCallSendMsgSize: math.MaxInt32,
	})
	if err != nil {
		b.Fatalf("%v", err)
	}
	defer func() { _ = cli.Close() }()
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, size)
	for i := range count {
		_, _ = random.Read(value)
		ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
		resp, err := cli.Put(ctx, fmt.Sprintf("large/%d/%d", size, i), string(value))
		cancel()
		if err != nil {
			b.Fatalf("put %d bytes: %v", size, err)
		}
		rev = resp.Header.Revision
	}
	return rev
}

// memory is what a process has in memory, in MB.
type memory struct {
	own  float64 // nobody else's, until the process gives it back
	file float64 // pages of files, for etcd its database, which the kernel takes back when it needs them
}

func memoryOf(b *bench, pid int) (m memory) {
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	if err != nil {
		b.Fatalf("%v", err)
	}
	for line := range strings.Lines(string(status)) {
		name, text, _ := strings.Cut(line, ":")
		kb, _ := strconv.ParseFloat(strings.TrimSuffix(strings.TrimSpace(text), " kB"), 64)
		switch name {
		case "RssAnon":
			m.own = kb / 1000
		case "RssFile":
			m.file = kb / 1000
		}
	}
	if m.own == 0 {
		b.Fatalf("no RssAnon of process %d", pid)
	}
	return m
}
