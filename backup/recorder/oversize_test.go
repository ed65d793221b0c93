package recorder

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// lines is a log that can be read while it is written.
type lines struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(p)
}

// with returns the lines that contain all of the words.
func (l *lines) with(words ...string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.all.String()) {
		if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(line, w) }) {
			found = append(found, line)
		}
	}
	return found
}

// putLarge writes one value of any size once and returns its revision. A busy machine may need longer for it
// than etcd waits.
func (r *rig) putLarge(cli *clientv3.Client, key string, size int) (rev object.Revision) {
	r.t.Helper()
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	lab.Eventually(r.t, time.Minute, "a large value is written", func() error {
		_, err := cli.Txn(r.t.Context()).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).Then(
			clientv3.OpPut(key, string(value))).Commit()
		if err != nil {
			return err
		}
		resp, err := cli.Get(r.t.Context(), key, clientv3.WithKeysOnly())
		if err == nil {
			rev = object.Revision(resp.Kvs[0].ModRevision)
		}
		return err
	})
	return rev
}

// largeClient is a client that sends requests of any size.
func (r *rig) largeClient() *clientv3.Client {
	r.t.Helper()
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: r.c.Endpoints(), Logger: zap.NewNop(),
		MaxCallSendMsgSize: math.MaxInt32, MaxCallRecvMsgSize: math.MaxInt32,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = cli.Close() })
	return cli
}

// patientOptions returns options with which a slow member interrupts nothing. A test can then blame the
// recorder for every reconnect and every warning, even on a busy machine.
func (r *rig) patientOptions() Options {
	o := r.options()
	o.Stall, o.Cluster.Timeout, o.TurnTTL = time.Minute, time.Minute, 30*time.Second
	o.Cluster.DialOptions = []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(extendDeadline),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Minute, Timeout: time.Minute}),
	}
	return o
}

// extendDeadline gives a request a minute instead of askTimeout. It can still be canceled.
func extendDeadline(ctx context.Context, name string, request, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	extended, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	defer stop()
	return invoke(extended, name, request, reply, conn, opts...)
}

// TestValueBeyondFormat: a value that no segment can hold is a gap of one revision, reported once. Earlier
// and later changes are recorded, and a later recorder neither widens the gap nor reports another one.
func TestValueBeyondFormat(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.EtcdOptions{ExtraArgs: []string{"--max-request-bytes=104857600"}})
	o := r.patientOptions()
	log := &lines{}
	o.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	run := r.start(o)
	run.has(SignalFirst)
	before := r.put(3)
	lost := r.putLarge(r.largeClient(), "large", changelog.MaxEvent+1<<20)
	after := r.put(3)
	run.waitStored(after)

	g := run.has(SignalGap)
	if g.From != lost || g.To != lost || g.Reason != GapOversized || !g.NeedFull {
		t.Errorf("signal %+v, want a gap of revision %d alone", g, lost)
	}
	if n := run.got(SignalGap); n != 1 {
		t.Errorf("%d gaps, want 1", n)
	}
	if s := run.Status(); s.Reconnects == 0 || s.Reconnects > 4 || s.State != Recording {
		t.Errorf("%d reconnects, state %s: %q", s.Reconnects, s.State, log.with())
	}
	said := log.with("level=WARN")
	if len(said) != 1 || !strings.Contains(said[0], `msg="revisions not recorded"`) ||
		!strings.Contains(said[0], "reason=oversized") {
		t.Errorf("warnings %q, want one about the gap", said)
	}
	l := r.segmentsFrom(run.timeline(), 0)
	r.mustEqual(l, before-2, before)
	r.mustEqual(l, int64(lost)+1, after)
	if n := len(l.records[lost]); n != 0 {
		t.Errorf("%d records of revision %d", n, lost)
	}
	if err := run.stop(); err != nil && !strings.Contains(err.Error(), "canceled") {
		t.Fatal(err)
	}
	if mark, ok, err := r.repo.Marks().Recorded(t.Context(), run.timeline()); err != nil || !ok ||
		len(mark.Gaps) != 1 || mark.Gaps[0].From != lost || !strings.Contains(mark.Gaps[0].Reason, "MiB") {
		t.Errorf("mark %+v, %v", mark, err)
	}

	o.SpoolDir = t.TempDir()
	again := r.start(o)
	last := r.put(1)
	again.waitStored(last)
	if n := again.got(SignalGap) + again.got(SignalEnded); n != 0 {
		t.Errorf("the next recorder signals %+v", again.signals)
	}
}

// TestLargeBatch: ordinary values that were written while no recorder ran arrive in one message of the
// server's --max-request-bytes, and are recorded.
func TestLargeBatch(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.EtcdOptions{ExtraArgs: []string{"--max-request-bytes=104857600"}})
	run := r.start(r.options())
	run.has(SignalFirst)
	first := r.put(1)
	run.waitStored(first)
	_ = run.stop()
	cli := r.largeClient()
	var last object.Revision
	for i := range 5 {
		last = r.putLarge(cli, fmt.Sprint("ordinary", i), 15<<20)
	}
	again := r.start(r.options())
	again.waitStored(int64(last))
	if n := again.got(SignalGap); n != 0 {
		t.Errorf("signals %+v", again.signals)
	}
	l := r.read(run.timeline())
	for rev := object.Revision(first); rev <= last; rev++ {
		if len(l.records[rev]) != 1 {
			t.Errorf("%d records of revision %d", len(l.records[rev]), rev)
		}
	}
}

// TestBulky: missing revisions are requested in fragments at once if they are probably large, but not if they
// are many.
func TestBulky(t *testing.T) {
	for _, c := range []struct {
		grown   int64
		missing object.Revision
		want    bool
	}{
		{150 << 20, 150, true},
		{70 << 20, 1, true},
		{150 << 20, 50000, false},
		{1 << 20, 1, false},
		{-1, 10, false},
		{150 << 20, 0, false},
	} {
		if got := bulky(c.grown, c.missing); got != c.want {
			t.Errorf("%d bytes in %d revisions: %v", c.grown, c.missing, got)
		}
	}
}

// TestMessageBeyondMemory: only the revisions in a message that is too long to read are a gap. A recorder
// that meets the same message again reports no revision that was not written yet.
func TestMessageBeyondMemory(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{ExtraArgs: []string{"--max-request-bytes=16777216"}})
	small := func(rec *Recorder) { rec.whole, rec.piece = 1<<20, 4<<20 }
	run := r.start(r.options(), small)
	run.has(SignalFirst)
	before := r.put(2)
	run.waitStored(before)
	lost := r.putLarge(r.largeClient(), "large", 8<<20)
	g := run.has(SignalGap)
	if g.From != lost || g.To != lost || g.Reason != GapOversized || !g.NeedFull {
		t.Errorf("signal %+v, want a gap of revision %d", g, lost)
	}
	_ = run.stop()

	again := r.start(r.options(), small)
	again.waitState(Recording)
	lab.Eventually(t, 20*time.Second, "the mark moves on while nothing changes", func() error {
		if again.Status().ThroughTime.IsZero() {
			return errors.New("no progress")
		}
		return nil
	})
	after := r.put(3)
	again.waitStored(after)
	if n := again.got(SignalGap) + again.got(SignalEnded); n != 0 {
		t.Errorf("the next recorder signals %+v", again.signals)
	}
	r.mustEqual(r.segmentsFrom(run.timeline(), lost), int64(lost)+1, after)
}
