package salvage

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
)

func marshal(tb testing.TB, m proto.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil {
		tb.Fatal(err)
	}
	return data
}

// queue returns a compacted database and its log. Each round has put 50 new keys, and deleted their prefix.
func queue(b *testing.B, rounds int) Input {
	var log [][]byte
	for round := range rounds {
		var t pb.TxnRequest
		for job := range 50 {
			p := &pb.PutRequest{Key: fmt.Appendf(nil, "/q/%08d-%d", round, job), Value: fmt.Append(nil, round, job)}
			t.Success = append(t.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}})
		}
		all := &pb.DeleteRangeRequest{Key: []byte("/q/"), RangeEnd: []byte("/q0")}
		log = append(log, marshal(b, &pb.InternalRaftRequest{Txn: &t}))
		log = append(log, marshal(b, &pb.InternalRaftRequest{DeleteRange: all}))
	}
	log = append(log, marshal(b, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/last")}}))
	last := int64(len(log)) + 1
	kv := &mvccpb.KeyValue{Key: []byte("/last"), CreateRevision: last, ModRevision: last, Version: 1}
	s := readSettings(nil)
	s.setRevision(last - 1)
	index := element{key: []byte(indexKey), value: binary.BigEndian.AppendUint64(nil, uint64(len(log)))}
	s.buckets[metaBucket] = append(s.buckets[metaBucket], index)
	in := Input{DB: filepath.Join(b.TempDir(), "db"), Log: func(visit func(uint64, []byte)) error {
		for i, request := range log {
			visit(uint64(i+1), request)
		}
		return nil
	}}
	err := writeDatabase(b.Context(), in.DB, []*record{{value: marshal(b, kv), revision: last}}, s)
	if err != nil {
		b.Fatal(err)
	}
	return in
}

func cpuOf(b *testing.B, work func() error) time.Duration {
	var before, after syscall.Rusage
	runtime.GC()
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	err := work()
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &after)
	if err != nil {
		b.Fatal(err)
	}
	return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}

// BenchmarkQueue reports how many times the CPU of 300 rounds it takes to check and to salvage 3,000. The
// target is at most twelve.
func BenchmarkQueue(b *testing.B) {
	inputs := []Input{queue(b, 300), queue(b, 3000)}
	var checking, salvaging [2]time.Duration
	for b.Loop() {
		for i, in := range inputs {
			checking[i] += cpuOf(b, func() error {
				return dbfile.Read(in.DB, func(f *dbfile.File) error {
					r, err := Audit(b.Context(), f, in.Log)
					if r.Doubt != "" {
						b.Error(r.Doubt)
					}
					return err
				})
			})
			salvaging[i] += cpuOf(b, func() error {
				r, err := Run(b.Context(), in, filepath.Join(b.TempDir(), "db"))
				if err == nil && r.FromPages+r.FromLog != 1 {
					b.Errorf("got %+v", r)
				}
				return err
			})
		}
	}
	b.ReportMetric(float64(checking[1])/float64(checking[0]), "check-ratio")
	b.ReportMetric(float64(salvaging[1])/float64(salvaging[0]), "salvage-ratio")
}
