package recorder

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"etcd-steward/integration/lab"
)

// TestExtractAfterBump: a log that begins at the revision to which a restore was bumped is continued from a
// snapshot. The file has a record without a key there, which no watch sends.
func TestExtractAfterBump(t *testing.T) {
	const bump = 1_000_000_000
	r := newRig(t, lab.EtcdOptions{})
	have := r.put(3) + bump
	m, restored := r.c.Members[0], filepath.Join(t.TempDir(), "restored")
	lab.Etcdutl(t, "snapshot", "restore", filepath.Join(r.copyData(), "member", "snap", "db"),
		"--skip-hash-check", "--bump-revision", "1000000000", "--mark-compacted", "--data-dir", restored,
		"--name", m.Name, "--initial-cluster", m.Name+"="+m.PeerURL,
		"--initial-advertise-peer-urls", m.PeerURL)
	r.goBack(restored)
	o := r.options()
	run := r.start(o)
	first := run.has(SignalFirst)
	_ = run.stop()
	if int64(first.To) != have {
		t.Fatalf("the log begins after revision %d, want %d", first.To, have)
	}
	r.publish(first.Timeline, have, 1)
	last := r.put(60)
	o.CatchUpMax, o.Stall = 50, time.Minute
	o, log := r.logged(o)
	run = r.start(o)
	run.waitStored(last)
	_ = run.stop()
	run.mustBeUntroubled()
	r.mustContinue(first.Timeline, have, last)
	if len(log.with("missing revisions read", "method=snapshot")) == 0 {
		t.Error("want the revisions from a snapshot")
	}
}

// TestSnapshotEndsSession: snapshots that take the member down with them are not requested without end.
func TestSnapshotEndsSession(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	o, _, have := r.away()
	last := r.put(60)
	var snapshots atomic.Int64
	var down atomic.Bool // until the member is next asked for an old revision
	errDown := errors.New("the member is down")
	o.Cluster.DialOptions = []grpc.DialOption{
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc,
			conn *grpc.ClientConn, name string, next grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			if !strings.HasSuffix(name, "/Snapshot") {
				return next(ctx, desc, conn, name, opts...)
			}
			snapshots.Add(1)
			down.Store(true)
			return nil, errDown
		}),
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, name string, req, reply any,
			conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption,
		) error {
			if get, ok := req.(*etcdserverpb.RangeRequest); ok && get.Revision > 0 && down.Swap(false) {
				return errDown
			}
			return next(ctx, name, req, reply, conn, opts...)
		}),
	}
	run := r.start(o)
	g := run.has(SignalGap)
	if g.Reason != GapBehind || !g.NeedFull || int64(g.From) != have+1 || int64(g.To) != last {
		t.Errorf("signal %+v, want a gap from %d to %d", g, have+1, last)
	}
	if n := snapshots.Load(); n > faultsMax {
		t.Errorf("%d snapshots, want at most %d", n, faultsMax)
	}
	run.waitStored(r.put(1))
}
