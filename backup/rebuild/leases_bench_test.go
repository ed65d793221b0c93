package rebuild_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
)

// BenchmarkLeases reports how much more CPU time a rebuild takes with 100,000 leases than with 10,000. They
// were granted, each with a key, or revoked after the snapshot.
func BenchmarkLeases(b *testing.B) {
	for name, revoked := range map[string]bool{"granted": false, "revoked": true} {
		b.Run(name, func(b *testing.B) {
			var few, many time.Duration
			for b.Loop() {
				few += rebuildLeases(b, 10_000, revoked)
				many += rebuildLeases(b, 100_000, revoked)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(many.Seconds()/float64(b.N), "cpu-s/100k")
			b.ReportMetric(float64(many)/float64(few), "100k/10k")
		})
	}
}

func rebuildLeases(b *testing.B, n int64, revoked bool) time.Duration {
	h := newHistory()
	h.txn(put1("first", 0))
	marks := []mark{leasesSeen(h.rev, true)}
	var before []dbfile.Lease
	var after []changelog.Lease
	for id := int64(1); id <= n; id++ {
		if revoked {
			before = append(before, dbfile.Lease{ID: id, TTL: 5000})
			continue
		}
		h.txn(put1(fmt.Sprint("key", id), id))
		after = append(after, changelog.Lease{ID: id, Granted: 5000})
	}
	for part := range slices.Chunk(after, changelog.MaxLeases) {
		marks = append(marks, leasesSeen(h.rev, false, part...))
	}
	h.txn(put1("last", 0))
	segment := h.segment(b, 2, h.rev, marks...)
	path := h.file(b, 1, 0, before...)
	began := cpuTime(b)
	res, err := rebuild.To(b.Context(),
		rebuild.Options{Path: path, Target: segment.Last, Segments: []rebuild.Segment{segment}})
	if err != nil {
		b.Fatal(err)
	}
	if res.Leases != len(after) || len(res.Assumed) > 0 {
		b.Fatalf("%d leases, %d without a TTL; want %d", res.Leases, len(res.Assumed), len(after))
	}
	return cpuTime(b) - began
}

func cpuTime(b *testing.B) time.Duration {
	var use syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &use); err != nil {
		b.Fatal(err)
	}
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}
