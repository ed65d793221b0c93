package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// WatchOptions say how to watch.
type WatchOptions struct {
	From object.Revision
	// Whole asks for messages that are not fragmented, up to this many bytes; a longer one is
	// ErrMessageTooLarge. 0 asks for fragments of the server's --max-request-bytes or one event, up to
	// Fragment bytes. Prefer Whole where it suffices: the time that etcd needs to fragment a message grows
	// with the square of the number of events, up to a minute for a prefix of 150,000 keys.
	Whole int
	// Fragment is the longest fragment that is read; 0 means MaxWatchFragment.
	Fragment int
}

// ErrMessageTooLarge is returned for a message longer than WatchOptions.Whole, which a watch for fragments
// would deliver in parts, and for a fragment longer than WatchOptions.Fragment.
var ErrMessageTooLarge = errors.New("message is too large")

// MaxWatchFragment is the longest fragment that is read. It suffices for any event that a segment can hold,
// and for the fragments of a server with --max-request-bytes of 100 MiB, to which etcd adds 512 KiB. It
// bounds memory: gRPC and the caller each hold the message once.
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

// WatchStream is one watch on one member. RequestProgress may be called from any goroutine.
type WatchStream struct {
	from      object.Revision
	fragments bool
	stream    grpc.ClientStream
	cancel    context.CancelFunc
	msg       revision.RawMessage
	resp      WatchResponse
	asking    sync.Mutex
}

// OpenWatch begins a watch on every key on the member that conn leads to. The stream ends with an error when
// the member loses its leader, so that an isolated member does not look like an idle cluster. Close it after
// use.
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
	desc := &grpc.StreamDesc{StreamName: "Watch", ServerStreams: true, ClientStreams: true}
	stream, err := conn.NewStream(ctx, desc, watchMethod,
		grpc.ForceCodecV2(revision.RawCodec{}),
		grpc.MaxCallRecvMsgSize(cmp.Or(o.Whole, o.Fragment, MaxWatchFragment)),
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
	s.asking.Lock()
	defer s.asking.Unlock()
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

// WatchResponse is one message of a watch.
type WatchResponse struct {
	ClusterID object.ClusterID
	// Revision is the member's newest when it sent the message.
	Revision object.Revision
	// Created answers the request for the watch; Canceled ends it, with a Reason.
	Created, Canceled bool
	Reason            string
	// CompactRevision is set if the history at the requested revision was compacted.
	CompactRevision object.Revision
	// Fragment means that the next message continues this one. A revision may end in a later fragment.
	Fragment bool
	// Events is the number of events in the message.
	Events int

	watchID int64
	through object.Revision // if set, Each omits later revisions
	data    []byte
	last    []byte // the last event
	value   []byte // of a tombstone, for Each
}

// Progress reports whether the message is a progress notification: everything up to Revision has been sent.
func (r *WatchResponse) Progress() bool {
	return !r.Created && !r.Canceled && !r.Fragment && r.Events == 0
}

// Field numbers of WatchResponse and ResponseHeader (etcd api/etcdserverpb/rpc.proto), and of Event
// (api/mvccpb/kv.proto).
const (
	respHeader   = 1
	respWatchID  = 2
	respCreated  = 3
	respCanceled = 4
	respCompact  = 5
	respReason   = 6
	respFragment = 7
	respEvents   = 11

	headCluster  = 1
	headRevision = 3

	eventType = 1
	eventKV   = 2
	typeDel   = 1
)

// cancelReasonMax bounds how much of a server's text goes into errors and logs.
const cancelReasonMax = 200

// Parse reads a WatchResponse as it came over the wire, and refers to it.
func (r *WatchResponse) Parse(b []byte) error {
	*r = WatchResponse{data: b, value: r.value}
	err := revision.EachField(b, func(field protowire.Number, number uint64, data []byte) error {
		if (field == respHeader || field == respReason || field == respEvents) != (data != nil) {
			return nil // protobuf treats a field of another type as unknown
		}
		switch field {
		case respHeader:
			return r.parseHeader(data)
		case respWatchID:
			r.watchID = int64(number)
		case respCreated:
			r.Created = number != 0
		case respCanceled:
			r.Canceled = number != 0
		case respCompact:
			r.CompactRevision = object.Revision(number)
		case respReason:
			r.Reason = strings.ToValidUTF8(string(data[:min(len(data), cancelReasonMax)]), "?")
		case respFragment:
			r.Fragment = number != 0
		case respEvents:
			r.Events++
			r.last = data
		}
		return nil
	})
	if err == nil && (r.ClusterID == 0 || r.Revision < 0 || r.CompactRevision < 0) {
		err = fmt.Errorf("%w: cluster %s, revision %d", revision.ErrMalformedMessage, r.ClusterID, r.Revision)
	}
	return err
}

func (r *WatchResponse) parseHeader(b []byte) error {
	return revision.EachField(b, func(field protowire.Number, number uint64, _ []byte) error {
		switch field {
		case headCluster:
			r.ClusterID = object.ClusterID(number)
		case headRevision:
			r.Revision = object.Revision(number)
		}
		return nil
	})
}

// Each calls visit with the message's events, in order, until it fails. An event is the record that the
// server stores, without its position in the revision, and valid during the call. lease is the one that a put
// attached its key to.
func (r *WatchResponse) Each(visit func(event revision.Record, lease int64) error) error {
	return revision.EachField(r.data, func(field protowire.Number, _ uint64, data []byte) error {
		if field != respEvents || data == nil {
			return nil
		}
		event, lease, err := r.parseEvent(data)
		if err != nil || r.through > 0 && event.Revision > r.through {
			return err
		}
		return visit(event, lease)
	})
}

func (r *WatchResponse) parseEvent(b []byte) (ev revision.Record, lease int64, err error) {
	err = revision.EachField(b, func(field protowire.Number, number uint64, data []byte) error {
		switch field {
		case eventType:
			ev.Tombstone = number == typeDel
			if number > typeDel {
				return fmt.Errorf("%w: an event of type %d", revision.ErrMalformedMessage, number)
			}
		case eventKV:
			ev.Value = data
		}
		return nil
	})
	if err != nil {
		return ev, 0, err
	}
	kv, err := revision.ParseKeyValue(ev.Value)
	if err != nil || len(kv.Key) == 0 || kv.ModRevision < 1 {
		return ev, 0, fmt.Errorf("%w: an event without a key or a revision", revision.ErrMalformedMessage)
	}
	ev.Revision = object.Revision(kv.ModRevision)
	if ev.Tombstone {
		r.value = revision.AppendTombstone(r.value[:0], kv.Key)
		ev.Value = r.value
	}
	return ev, kv.Lease, nil
}
