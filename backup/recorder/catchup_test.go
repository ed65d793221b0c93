package recorder

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	grpcstatus "google.golang.org/grpc/status"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

var roundMethods = []method{byStagger, bySnapshot}

// away records a few revisions and stops. It returns options with which more than 50 missing revisions need a
// catch-up, the timeline, and the log's end.
func (r *rig) away() (Options, object.Timeline, int64) {
	r.t.Helper()
	o := r.options()
	o.Stall = time.Minute
	run := r.start(o)
	run.has(SignalFirst)
	have := r.put(10)
	run.waitStored(have)
	_ = run.stop()
	o.CatchUpMax = 50
	return o, run.timeline(), have
}

// TestCatchUpOtherHistory: no method continues a log with a history that was cut and has grown past it.
func TestCatchUpOtherHistory(t *testing.T) {
	for _, how := range roundMethods {
		t.Run(string(how), func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{})
			copied := r.copyData()
			o, line, have := r.away()
			r.goBack(copied)
			r.put(100)
			r.compact(3) // or the latest revisions would be compared before the catch-up
			o, log := r.logged(o)
			run := r.start(o, prefer(how, func() {}))
			if s := run.has(SignalEnded); !strings.Contains(s.Text, "holds other events") {
				t.Errorf("signal %+v", s)
			}
			_ = run.stop()
			if l := r.read(line); int64(l.to) != have || len(log.with("catching up", string(how))) == 0 {
				t.Errorf("the old timeline ends at %d, want %d", l.to, have)
			}
		})
	}
}

// TestCatchUpCompacted: a compaction after the method was chosen is a gap, and recording continues.
func TestCatchUpCompacted(t *testing.T) {
	for _, how := range roundMethods {
		t.Run(string(how), func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{})
			o, line, have := r.away()
			lost := r.put(100)
			run := r.start(o, prefer(how, func() { r.compact(have + 2) }))
			g := run.has(SignalGap)
			if g.Reason != GapCompacted || !g.NeedFull || int64(g.From) != have+1 || int64(g.To) != lost {
				t.Fatalf("signal %+v, want a gap from %d to %d", g, have+1, lost)
			}
			last := r.put(3)
			run.waitStored(last)
			r.mustContinue(line, lost, last)
		})
	}
}

// TestCatchUpBeyondLimit: more revisions than watches may read are extracted from a snapshot, without a gap.
// Segments stay near their size although most revisions have many events, and one exceeds a batch.
func TestCatchUpBeyondLimit(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o, line, have := r.away()
	prefix := "/" + strings.Repeat("long", 150) + "/"
	fill(t, r.cli, prefix, 60*128)
	if _, err := r.cli.Delete(t.Context(), prefix, clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	last := r.put(1)
	o.SegmentSize = 512 << 10
	o, log := r.logged(o)
	run := r.start(o)
	run.waitStored(last)
	_ = run.stop()
	run.mustBeUntroubled()
	r.mustContinue(line, have, last)
	if len(log.with("missing revisions read", "method=snapshot")) != 1 || len(run.stored) < 4 {
		t.Errorf("%d segments, want at least 4 from one snapshot", len(run.stored))
	}
	emptySpool(t, o.SpoolDir)
}

// TestCatchUpTooLarge: a part that cannot be read, not even in fragments, loses nothing that a snapshot can
// deliver.
func TestCatchUpTooLarge(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o, line, have := r.away()
	r.put(60)
	r.putLarge(r.cli, "large", 1<<20)
	last := r.put(1)
	o, log := r.logged(o)
	run := r.start(o, func(rec *Recorder) {
		rec.whole, rec.piece = 128<<10, 256<<10
		rec.choose = func(b backlog) method {
			if b.noStagger {
				return cheapest(b)
			}
			return byStagger
		}
	})
	run.waitStored(last)
	_ = run.stop()
	run.mustBeUntroubled()
	r.mustContinue(line, have, last)
	if n := len(log.with("catching up", "staggered")); n != 2 {
		t.Errorf("%d staggered rounds, want one with whole messages and one with fragments", n)
	}
}

// TestCatchUpFragments: parts that exceed what may be held in memory are read in fragments, which end within
// revisions.
func TestCatchUpFragments(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{ExtraArgs: []string{"--max-request-bytes=131072"}})
	o, line, have := r.away()
	o.CatchUpMax = 0
	o, log := r.logged(o)
	// etcd does not fragment a message that overtakes the creation of its watch; then a single watch is used.
	for try := 0; len(log.with("missing revisions read", string(byStagger))) == 0; try++ {
		if try == 5 {
			t.Fatal("staggered watches never succeeded")
		}
		for range 2 {
			fill(t, r.cli, "/"+strings.Repeat("long", 150), 20*128) // 1.6 MB
			r.writeUntil(1, r.newest()+StaggerPartSize)
		}
		last := r.put(1)
		run := r.start(o, prefer(byStagger, func() {}),
			func(rec *Recorder) { rec.whole, rec.piece = 1<<20, 1<<20 })
		run.waitStored(last)
		_ = run.stop()
		have = r.mustContinue(line, have, last)
	}
}

// TestCatchUpSpoolFull: while the store accepts nothing, a catch-up waits and does not ask the member again.
func TestCatchUpSpoolFull(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o, line, have := r.away()
	for i := range 4 {
		r.putLarge(r.cli, fmt.Sprint("large", i), 1<<20)
	}
	last := r.put(60)
	o.SegmentSize, o.SpoolMax = 64<<10, 512<<10
	o, log := r.logged(o)
	run := r.start(o, prefer(bySnapshot, func() { r.down.Store(true) }))
	run.has(SignalFull)
	run.waitState(SpoolFull)
	if s := run.Status(); int64(s.Received) == last {
		t.Errorf("everything was read into a full spool: %+v", s)
	}
	r.down.Store(false)
	run.waitStored(last)
	_ = run.stop()
	r.mustContinue(line, have, last)
	if n := len(log.with("catching up")); n != 1 {
		t.Errorf("%d snapshots, want 1", n)
	}
}

// TestOvertaken: a live watch that falls far behind is replaced by a catch-up, without a gap or a reconnect.
func TestOvertaken(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o, line, have := r.away()
	o, log := r.logged(o)
	gate := &streamGate{}
	o.Cluster.DialOptions = []grpc.DialOption{grpc.WithChainStreamInterceptor(gate.intercept)}
	run := r.start(o)
	run.waitStored(r.put(1))
	reconnects := run.Status().Reconnects
	gate.shut.Store(true)
	last := r.put(60)
	run.waitStored(last)
	_ = run.stop()
	run.mustBeUntroubled()
	r.mustContinue(line, have, last)
	if len(log.with("missing revisions read")) == 0 || run.Status().Reconnects != reconnects {
		t.Error("want a catch-up in the same session")
	}
}

// streamGate can hold back the messages of the watches that are open when it shuts, until they are closed.
type streamGate struct{ shut atomic.Bool }

type gatedStream struct {
	grpc.ClientStream
	*streamGate
}

func (g *streamGate) intercept(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn,
	name string, next grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	s, err := next(ctx, desc, conn, name, opts...)
	if err != nil || desc.StreamName != "Watch" || g.shut.Load() {
		return s, err
	}
	return gatedStream{s, g}, nil
}

func (g gatedStream) RecvMsg(m any) error {
	if g.shut.Load() {
		<-g.Context().Done()
		return grpcstatus.FromContextError(g.Context().Err()).Err()
	}
	return g.ClientStream.RecvMsg(m)
}

// refuseSnapshots makes every snapshot fail.
func refuseSnapshots(o *Options) {
	o.Cluster.DialOptions = []grpc.DialOption{grpc.WithChainStreamInterceptor(
		func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, name string,
			next grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			if strings.HasSuffix(name, "/Snapshot") {
				return nil, rpctypes.ErrGRPCPermissionDenied
			}
			return next(ctx, desc, conn, name, opts...)
		})}
}
