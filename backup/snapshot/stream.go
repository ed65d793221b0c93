// Package snapshot takes one full snapshot from a live member. It chooses the member, streams the database
// once into a spool directory while it hashes, compresses and encrypts, and proves the result from its own
// bytes: from a raw copy, or from an outline that is made on the way.
//
// A Spool holds what etcd's own SHA-256 trailer says. Memory does not grow with the database, the disk is not
// filled, and a stalled stream is aborted. Nothing in the cluster is changed, nothing is uploaded, and
// no failure is retried: the caller decides whether to take another snapshot.
package snapshot

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// SpoolOptions say where and how a snapshot is spooled.
type SpoolOptions struct {
	// Dir is the spool directory, created with mode 0700.
	Dir string
	// Recipients can read the sealed object. Without any, it is not encrypted.
	Recipients []age.Recipient
	// Unsealed omits the sealed object, for a caller that only reads the database. Object is then nil.
	Unsealed bool
	// StallTimeout is how long the stream may make no progress; 0 means 30 s.
	StallTimeout time.Duration
	// Progress is called now and then with the bytes received and the total that the member announced.
	Progress func(done, total int64)
	// LimitLifted is called if the context's limit on the disk (disk.WithWriteLimit) is lifted for the rest
	// of the stream, to protect the member. It may be nil.
	LimitLifted func(why string)
	// Outline spools only an outline of the database instead of a raw copy. The Spool then has no Path, and
	// has the records of only the revisions in Keep.
	//
	// If the outline cannot prove the database, as with a page above 16 MiB, a second snapshot is taken with
	// a raw copy. Repeated is called before that, if it is not nil.
	Outline  bool
	Keep     []revision.Revision
	Repeated func(why string)
	// Follow, if set, is called before a database of at least FollowFrom bytes is streamed, and must not
	// block. It gets the sealed object, which then grows, and the member's revision. The snapshot has a later
	// one if the member applies a write during the next round trip.
	Follow     func(object io.ReaderAt, likely revision.Revision)
	FollowFrom int64
}

const (
	defaultStall = 30 * time.Second
	trailerSize  = sha256.Size
	// maxTotal is far above the size of any database: etcd recommends at most 8 GiB.
	maxTotal = 1 << 42

	// Flow control and buffers of the stream's connection. Fixed windows save the first seconds, in which
	// gRPC would find its own; on a local connection those are too small.
	streamWindow = 4 << 20
	connWindow   = 8 << 20
	readBuffer   = 128 << 10

	// etcd sends 32 KiB at once (server, v3rpc/maintenance.go snapshotSendBufferSize). writeSize is how
	// many bytes of a raw copy are written together.
	maxMessage = 4 << 20
	writeSize  = 1 << 20
)

// Stream takes a snapshot of m into the spool directory. After an error, a cancelled context included,
// nothing is left in the directory. The caller must close the Spool.
//
// Errors have a hint and say what failed: the member, the disk, or the received bytes. Retrying after
// one is left to the caller.
func Stream(ctx context.Context, c Cluster, m Member, o SpoolOptions) (*Spool, error) {
	s, err := streamFromMember(ctx, c, m, o)
	var undecided *dbfile.OutlineUndecidedError
	if !errors.As(err, &undecided) {
		return s, err
	}
	if o.Repeated != nil {
		o.Repeated(undecided.Error())
	}
	o.Outline = false
	return streamFromMember(ctx, c, m, o)
}

// maxDials is enough to meet one of seven members by chance, in all but one of 10,000 tries.
const maxDials = 60

var errOtherMember = errors.New("the endpoint leads to member")

// streamFromMember connects until it reaches m. A load balancer, such as a Service of Kubernetes, chooses a
// member for each connection, and the others may be unfit for a backup.
func streamFromMember(ctx context.Context, c Cluster, m Member, o SpoolOptions) (s *Spool, err error) {
	for range maxDials {
		if s, err = streamOnce(ctx, c, m, o); !errors.Is(err, errOtherMember) {
			break
		}
	}
	return s, err
}

func streamOnce(ctx context.Context, c Cluster, m Member, o SpoolOptions) (*Spool, error) {
	o.StallTimeout = cmp.Or(max(o.StallTimeout, 0), defaultStall)
	access := c.Credentials()
	e, err := access.Parse(m.Endpoint)
	if err != nil {
		return nil, err
	}
	// The status and the stream share a connection: behind a load balancer, another one may lead to another
	// member.
	conn, err := access.Dial(e, grpc.WithInitialWindowSize(streamWindow),
		grpc.WithInitialConnWindowSize(connWindow), grpc.WithReadBufferSize(readBuffer))
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	t := transfer{access: access, endpoint: e, conn: conn, options: o}
	now, authed, err := t.verifyMember(ctx, m)
	if err != nil {
		return nil, fmt.Errorf("take a snapshot of %s: %w", e.URL, err)
	}
	s, err := newSpool(o, now.GetDbSize())
	if err != nil {
		return nil, err
	}
	s.EtcdVersion, t.before, t.spool = now.GetVersion(), now, s
	if err := t.run(authed); err != nil {
		return nil, errors.Join(fmt.Errorf("take a snapshot of %s: %w", e.URL, err), s.Close())
	}
	// The compression's buffers go back to the system before the proof allocates its own: together they would
	// be the process's peak. They are in pools, which take two collections to empty.
	runtime.GC()
	debug.FreeOSMemory()
	if err := s.readRevisions(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// transfer is one stream into a spool.
type transfer struct {
	access   probe.EndpointAccess
	endpoint probe.Endpoint
	conn     *grpc.ClientConn
	before   *pb.StatusResponse // the member's, before the stream
	spool    *Spool
	raw      *spoolFile
	options  SpoolOptions

	received int64 // bytes of the database
	total    int64 // as announced
	trailer  []byte
	dog      *watchdog
}

// verifyMember logs in on the connection that will carry the stream, and checks that it leads to m.
func (t *transfer) verifyMember(ctx context.Context, m Member) (*pb.StatusResponse, context.Context, error) {
	asking, cancel := context.WithTimeout(ctx, t.access.Bound())
	defer cancel()
	token, err := t.access.Token(asking, t.conn)
	if err != nil {
		return nil, nil, t.explainRPC(ctx, err)
	}
	now, err := pb.NewMaintenanceClient(t.conn).Status(probe.WithToken(asking, token), &pb.StatusRequest{})
	if err != nil {
		return nil, nil, t.explainRPC(ctx, probe.TranslateError(err))
	}
	h := now.GetHeader()
	const advice = "pass the members' own addresses instead of a load balancer's"
	if id := object.ClusterID(h.GetClusterId()); id != m.ClusterID {
		return nil, nil, fail.Hint(
			fmt.Errorf("the endpoint leads to cluster %s now, and led to %s before", id, m.ClusterID), advice)
	}
	if id := h.GetMemberId(); id != m.ID {
		return nil, nil, fail.Hint(fmt.Errorf("%w %016x now, and led to %016x before", errOtherMember, id, m.ID), advice)
	}
	return now, probe.WithToken(ctx, token), nil
}

// explainRPC returns why a request to the member failed, in one sentence with a hint.
func (t *transfer) explainRPC(ctx context.Context, err error) error {
	if errors.Is(err, rpctypes.ErrPermissionDenied) {
		return fail.Hint(fmt.Errorf("permission denied: %s cannot take snapshots", t.access.DescribeUser()),
			hint.F("use a user with the role root, as a snapshot holds all keys; %s", probe.AdviceOnUser))
	}
	return t.access.Reason(ctx, t.endpoint, err)
}

// run receives the stream into the file, the hash and the sealed object.
func (t *transfer) run(ctx context.Context) error {
	begun := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t.dog = startWatchdog(t.options.StallTimeout, cancel)
	defer t.dog.timer.Stop()
	wrote, stop := t.limitDisk(ctx)
	defer stop()
	step := allocateStep(t.before.GetDbSize())
	t.raw = &spoolFile{f: t.spool.raw, dir: t.options.Dir, step: step, wrote: wrote}
	object, err := t.objectWriter(&spoolFile{f: t.spool.object, dir: t.options.Dir, step: step, wrote: wrote})
	if err != nil {
		return err
	}
	defer object.Abort()
	hash := sha256.New()
	plain, finish := t.plainWriter()
	t.offerObject(ctx)
	// Each message passes all three while it is in the processor's cache.
	if err = t.receive(ctx, io.MultiWriter(hash, plain, object)); err == nil {
		err = finish()
	}
	if cause := context.Cause(ctx); cause != nil {
		return cause // why receiving ended
	}
	if err != nil {
		return t.explainInterruption(ctx, err)
	}
	if sum := hash.Sum(nil); string(sum) != string(t.trailer) {
		return fail.Hint(fmt.Errorf("hash mismatch: the received database has %x, the member announced %x",
			sum, t.trailer), damagedHint)
	}
	if _, err := object.Write(t.trailer); err != nil {
		return err
	}
	t.spool.Size, t.spool.SHA256 = t.received, [sha256.Size]byte(t.trailer)
	if t.spool.Sealed, err = object.Close(); err != nil {
		return err
	}
	t.spool.Seconds = time.Since(begun).Seconds()
	t.reportProgress()
	return nil
}

// offerObject calls Follow. It asks for the revision again, at the last moment.
func (t *transfer) offerObject(ctx context.Context) {
	if o := t.options; o.Follow == nil || o.Unsealed || t.before.GetDbSize() < o.FollowFrom {
		return
	}
	if now, err := pb.NewMaintenanceClient(t.conn).Status(ctx, &pb.StatusRequest{}); err == nil {
		t.options.Follow(t.spool.object, object.Revision(now.GetHeader().GetRevision()))
	}
}

// sealer writes the sealed object.
type sealer interface {
	io.Writer
	Close() (envelope.Sealed, error)
	Abort()
}

// noSealer is the sealer of a spool without a sealed object.
type noSealer struct{ io.Writer }

// Close implements sealer.
func (noSealer) Close() (envelope.Sealed, error) { return envelope.Sealed{}, nil }

// Abort implements sealer.
func (noSealer) Abort() {}

// objectWriter returns the writer of the sealed object.
func (t *transfer) objectWriter(to io.Writer) (sealer, error) {
	if t.options.Unsealed {
		return noSealer{io.Discard}, nil
	}
	// Two workers compress 1 GB/s, more than any member sends.
	return envelope.NewWriter(to, envelope.Options{Recipients: t.options.Recipients, Workers: 2})
}

// plainWriter returns the writer of the raw copy or the outline, and a function that completes it.
func (t *transfer) plainWriter() (w io.Writer, finish func() error) {
	if !t.options.Outline {
		raw := bufio.NewWriterSize(t.raw, writeSize)
		return raw, raw.Flush
	}
	o := dbfile.NewOutlineWriter(t.raw, t.options.Keep)
	return o, func() (err error) {
		t.spool.index, err = o.Close()
		return err
	}
}

// explainInterruption returns why receiving ended early: because of the connection before the first message,
// because of the member afterwards.
func (t *transfer) explainInterruption(ctx context.Context, err error) error {
	switch {
	case !fail.AdviceOf(err).IsZero():
		return err // ours: the received messages are wrong
	case t.received == 0:
		return t.explainRPC(ctx, err)
	}
	return fail.Hint(fmt.Errorf("snapshot stream interrupted after %s of %s: %s", bytesOf(t.received),
		bytesOf(t.total), probe.ErrorMessage(err)),
		"check whether etcd crashed or was restarted (see its log), then take the snapshot again, from "+
			"another member if possible")
}

const damagedHint = "take the snapshot again; if that fails too, take it from another member, " +
	"and check the memory and the disk of this one"

// receive reads messages until the stream ends as it should.
func (t *transfer) receive(ctx context.Context, out io.Writer) error {
	desc := &grpc.StreamDesc{StreamName: "Snapshot", ServerStreams: true}
	stream, err := t.conn.NewStream(ctx, desc, "/etcdserverpb.Maintenance/Snapshot",
		grpc.ForceCodecV2(revision.RawCodec{}), grpc.MaxCallRecvMsgSize(maxMessage))
	if err != nil {
		return probe.TranslateError(err)
	}
	// After EOF, RecvMsg returns the reason.
	if err := stream.SendMsg(&pb.SnapshotRequest{}); err != nil && !errors.Is(err, io.EOF) {
		return probe.TranslateError(err)
	}
	if err := stream.CloseSend(); err != nil {
		return probe.TranslateError(err)
	}
	for m := new(revision.RawMessage); ; {
		err := stream.RecvMsg(m)
		if errors.Is(err, io.EOF) {
			return t.checkComplete()
		}
		if err != nil {
			return probe.TranslateError(err)
		}
		t.dog.progress(true)
		if err := t.accept(m.Data, out); err != nil {
			return err
		}
		t.dog.progress(false)
		t.reportProgress()
	}
}

// Field numbers of etcdserverpb.SnapshotResponse (api, etcdserverpb/rpc.proto).
const (
	fieldRemaining = 2
	fieldBlob      = 3
)

// parseMessage returns how many bytes of the database follow, and the message's part of it.
func parseMessage(message []byte) (remaining uint64, blob []byte, err error) {
	err = revision.EachField(message, func(field protowire.Number, number uint64, data []byte) error {
		switch {
		case field == fieldRemaining && data == nil:
			remaining = number
		case field == fieldBlob && data != nil:
			blob = data
		}
		return nil
	})
	return remaining, blob, err
}

// accept compares a message with what was announced, and writes its part of the database.
func (t *transfer) accept(message []byte, out io.Writer) error {
	remaining, blob, err := parseMessage(message)
	if err != nil {
		return t.invalid("%w", err)
	}
	size := int64(len(blob))
	if t.total == 0 {
		if size == 0 || remaining > maxTotal {
			return t.invalid("%d bytes announced in a first message of %d", remaining, size)
		}
		t.total = int64(remaining) + size
		if !t.options.Outline {
			if err := t.raw.allocate(t.total); err != nil {
				return err
			}
		}
	}
	switch {
	case size == 0:
		// etcd 3.5 to 3.7 send empty messages forever if they cannot read the database (etcd-io/etcd#22125).
		return t.invalid("empty message with %d of %d bytes left: the member cannot read its own database",
			t.total-t.received, t.total)
	case t.received == t.total:
		if len(t.trailer)+len(blob) > trailerSize {
			return t.invalid("more than the announced %d bytes", t.total)
		}
		t.trailer = append(t.trailer, blob...)
		return nil
	case t.received+size > t.total || int64(min(remaining, math.MaxInt64)) != t.total-t.received-size:
		return t.invalid("%d of %d bytes said to remain after %d", remaining, t.total, t.received+size)
	}
	t.received += size
	_, err = out.Write(blob)
	return err
}

// checkComplete returns an error if the stream ended too early.
func (t *transfer) checkComplete() error {
	if t.total == 0 || t.received < t.total {
		return t.invalid("ended after %d of %d bytes", t.received, t.total)
	}
	if len(t.trailer) != trailerSize {
		return t.invalid("ended without the hash that follows the database")
	}
	return nil
}

func (t *transfer) invalid(format string, args ...any) error {
	return fail.Hint(fmt.Errorf("invalid snapshot stream: "+format, args...), damagedHint)
}

func (t *transfer) reportProgress() {
	if t.options.Progress != nil {
		t.options.Progress(t.received, t.total)
	}
}

// watchdog aborts a stream that makes no progress. It sets no limit on the whole: a large database may take
// as long as it needs.
type watchdog struct {
	timer    *time.Timer
	timeout  time.Duration
	spooling atomic.Bool // the stream waits for the spool, not for the member
}

func startWatchdog(timeout time.Duration, bark context.CancelCauseFunc) *watchdog {
	w := &watchdog{timeout: timeout}
	w.timer = time.AfterFunc(timeout, func() { bark(w.reason()) })
	return w
}

func (w *watchdog) reason() error {
	if w.spooling.Load() {
		return fail.Hint(fmt.Errorf("writing to the spool has stalled for %v", w.timeout),
			"check the disk that holds the spool directory")
	}
	return fail.Hint(fmt.Errorf("the member has sent nothing for %v", w.timeout),
		"check the member's log and the network, take the snapshot from another member, "+
			"or raise the stall timeout")
}

// progress notes that the stream has moved, and whether it waits for the spool now.
func (w *watchdog) progress(spooling bool) {
	w.spooling.Store(spooling)
	w.postpone()
}

// postpone restarts the timeout.
func (w *watchdog) postpone() { w.timer.Reset(w.timeout) }
