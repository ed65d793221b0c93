package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// WatchOptions say how to watch.
type WatchOptions struct {
	From object.Revision
	// Whole asks for messages that are not fragmented, up to this many bytes; a longer one is ErrMessageTooLarge. 0
	// asks for fragments of the server's --max-request-bytes or one event, up to Fragment bytes. Prefer Whole
	// where it suffices: the time that etcd needs to fragment a message grows with the square of the number
	// of events, up to a minute for a prefix of 150,000 keys.
	Whole int
	// Fragment is the longest fragment that is read; 0 means MaxWatchFragment.
	Fragment int
}

// ErrMessageTooLarge is returned for a message longer than WatchOptions.Whole, which a watch for fragments would deliver
// in parts, and for a fragment longer than WatchOptions.Fragment.
var ErrMessageTooLarge = errors.New("message is too large")

// MaxWatchFragment is the longest fragment that is read. It suffices for any event that a segment can hold, and
// for the fragments of a server with --max-request-bytes of 100 MiB, to which etcd adds 512 KiB. It bounds
// memory: gRPC and the caller each hold the message once.
const MaxWatchFragment = 128 << 20

// watchMethod is etcd's watch service (etcd api/etcdserverpb/rpc.proto).
const watchMethod = "/etcdserverpb.Watch/Watch"

// CompactedError is returned if the member has compacted the revision to begin at.
type CompactedError struct {
	From, Compacted object.Revision
}

// Error implements error.
func (e *CompactedError) Error() string {
	return fmt.Sprintf("watch from revision %d: history is compacted at %d", e.From, e.Compacted)
}

// WatchStream is one watch on one member. Next and RequestProgress may be called from two goroutines.
type WatchStream struct {
	from      object.Revision
	fragments bool
	stream    grpc.ClientStream
	cancel    context.CancelFunc
	msg       revision.RawMessage
	resp      WatchResponse
}

// OpenWatch begins a watch on every key on the member that conn leads to. The stream ends with an error when the
// member loses its leader, so that an isolated member does not look like an idle cluster. Close it after use.
func OpenWatch(ctx context.Context, conn *grpc.ClientConn, o WatchOptions) (*WatchStream, error) {
	s, err := newWatchStream(ctx, conn, o)
	if err != nil {
		return nil, err
	}
	if err := s.create(o.From); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// newWatchStream opens a stream without a watch.
func newWatchStream(ctx context.Context, conn *grpc.ClientConn, o WatchOptions) (*WatchStream, error) {
	if o.From < 1 {
		return nil, fmt.Errorf("watch from revision %d", o.From)
	}
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{
		StreamName: "Watch", ServerStreams: true,
		ClientStreams: true,
	}, watchMethod,
		grpc.ForceCodecV2(revision.RawCodec{}), grpc.MaxCallRecvMsgSize(cmp.Or(o.Whole, o.Fragment, MaxWatchFragment)),
		grpc.MaxCallSendMsgSize(math.MaxInt32))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("watch from revision %d: %w", o.From, err)
	}
	return &WatchStream{from: o.From, fragments: o.Whole == 0, stream: stream, cancel: cancel}, nil
}

// create adds a watch to the stream.
func (s *WatchStream) create(from object.Revision) error {
	err := s.stream.SendMsg(&etcdserverpb.WatchRequest{
		RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
			// "\x00" to "\x00" is every key there can be. ProgressNotify is the server's own, every ten
			// minutes; RequestProgress asks sooner.
			CreateRequest: &etcdserverpb.WatchCreateRequest{
				Key: []byte{0}, RangeEnd: []byte{0},
				StartRevision: int64(from), ProgressNotify: true, Fragment: s.fragments,
			},
		},
	})
	if err != nil {
		return fmt.Errorf("watch from revision %d: %w", from, err)
	}
	return nil
}

// RequestProgress asks the member for a progress notification. It answers once it has sent everything up to
// its revision.
func (s *WatchStream) RequestProgress() error {
	err := s.stream.SendMsg(&etcdserverpb.WatchRequest{
		RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{
			ProgressRequest: &etcdserverpb.WatchProgressRequest{},
		},
	})
	if err != nil {
		return fmt.Errorf("request progress: %w", err)
	}
	return nil
}

// Next waits for the next message and returns it, valid until the next call. A cancelled watch is an error:
// *CompactedError if the member's history begins later.
func (s *WatchStream) Next() (*WatchResponse, error) {
	if err := s.receive(); err != nil {
		return nil, err
	}
	if err := s.resp.ended(s.from); err != nil {
		return nil, err
	}
	return &s.resp, nil
}

// receive waits for the next message and parses it into s.resp.
func (s *WatchStream) receive() error {
	if err := s.stream.RecvMsg(&s.msg); err != nil {
		// gRPC gives no other sign (rpc_util.go, recv), and an overloaded server returns the same code.
		if st := status.Convert(err); st.Code() == codes.ResourceExhausted &&
			strings.Contains(st.Message(), "received message larger than max") {
			err = fmt.Errorf("%w: %w", ErrMessageTooLarge, err)
		}
		return fmt.Errorf("watch: %w", err)
	}
	if err := s.resp.Parse(s.msg.Data); err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	return nil
}

// ended returns why the message ends the watch that began at a revision, or nil.
func (r *WatchResponse) ended(from object.Revision) error {
	switch {
	case r.CompactRevision > 0:
		return &CompactedError{From: from, Compacted: r.CompactRevision}
	case r.Canceled:
		return fmt.Errorf("watch: cancelled by the member: %w", errors.New(r.Reason))
	}
	return nil
}

// Close ends the watch, and a waiting Next.
func (s *WatchStream) Close() { s.cancel() }
