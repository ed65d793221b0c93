package sim

import (
	"context"
	"io"
	"path"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// stream is what the streams of watches and snapshots share.
type stream struct {
	ctx    context.Context
	p      *process
	starts int // of the member when the stream was opened
}

func (p *process) openStream(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, method string,
	_ grpc.Streamer, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	name := path.Base(method)
	if err := p.reachEtcd(ctx, name); err != nil {
		return nil, err
	}
	s := stream{ctx, p, p.w.etcd.starts}
	if name == "Watch" {
		return &watchStream{stream: s, asked: make(chan struct{}, 1), idle: true}, nil
	}
	db, sum := p.w.etcd.snapshot()
	half := len(db) / 2
	return &snapshotStream{s, []*pb.SnapshotResponse{
		{Blob: db[:half], RemainingBytes: uint64(len(db) - half)}, {Blob: db[half:]}, {Blob: sum[:]},
	}}, nil
}

func (stream) Header() (metadata.MD, error) { return nil, nil }
func (stream) Trailer() metadata.MD         { return nil }
func (stream) CloseSend() error             { return nil }
func (stream) SendMsg(any) error            { return nil }
func (s stream) Context() context.Context   { return s.ctx }

// awaitMessage takes the time of one message.
func (s stream) awaitMessage(what string) error {
	err := s.p.reachEtcd(s.ctx, what)
	if err == nil && s.p.w.etcd.starts != s.starts {
		return errNoMember
	}
	return err
}

// deliver passes a message to RecvMsg's caller, decoded or not.
func deliver(m proto.Message, to any) error {
	data := must(proto.Marshal(m))
	if raw, ok := to.(*revision.RawMessage); ok {
		raw.Data = data
		return nil
	}
	return proto.Unmarshal(data, to.(proto.Message))
}

type snapshotStream struct {
	stream
	left []*pb.SnapshotResponse
}

func (s *snapshotStream) RecvMsg(to any) error {
	if len(s.left) == 0 {
		return io.EOF
	}
	if err := s.awaitMessage("snapshot message"); err != nil {
		return err
	}
	m := s.left[0]
	s.left = s.left[1:]
	return deliver(m, to)
}

// A watchStream has any number of watches over all keys.
type watchStream struct {
	stream
	watches []*watcher
	nextID  int64
	idle    bool            // nothing was left to send after the last message
	changed <-chan struct{} // etcd's, as of then
	asked   chan struct{}

	mu       sync.Mutex
	requests []*pb.WatchRequest
}

type watcher struct {
	id   int64
	next revision.Revision
}

func (s *watchStream) SendMsg(m any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, proto.CloneOf(m.(*pb.WatchRequest)))
	select {
	case s.asked <- struct{}{}:
	default:
	}
	return nil
}

func (s *watchStream) RecvMsg(to any) error {
	for {
		if s.idle {
			select {
			case <-s.asked:
			case <-s.changed:
			case <-s.ctx.Done():
				return status.FromContextError(s.ctx.Err()).Err()
			}
		}
		if err := s.awaitMessage("watch message"); err != nil {
			return err
		}
		if m := s.nextMessage(); m != nil {
			return deliver(m, to)
		}
	}
}

// nextMessage answers a request, or else continues a watch. It returns nil if there is nothing to send.
func (s *watchStream) nextMessage() (m *pb.WatchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.asked:
	default:
	}
	for m == nil && len(s.requests) > 0 {
		m, s.requests = s.answerRequest(s.requests[0]), s.requests[1:]
	}
	if behind := s.behind(); m == nil && len(behind) > 0 {
		m = s.continueWatch(oneOf(s.p.w.scheduler, behind...))
	}
	s.idle, s.changed = len(s.requests)+len(s.behind()) == 0, s.p.w.etcd.change()
	return m
}

func (s *watchStream) behind() []*watcher {
	return slices.DeleteFunc(slices.Clone(s.watches),
		func(w *watcher) bool { return w.next > s.p.w.etcd.newest() })
}

func (s *watchStream) cancelWatch(id int64) {
	s.watches = slices.DeleteFunc(s.watches, func(w *watcher) bool { return w.id == id })
}

func (s *watchStream) answerRequest(req *pb.WatchRequest) *pb.WatchResponse {
	e := s.p.w.etcd
	if c := req.GetCreateRequest(); c != nil {
		w := &watcher{id: c.WatchId, next: revision.Revision(c.StartRevision)}
		if w.id == 0 {
			w.id = s.nextID
			s.nextID++
		}
		s.watches = append(s.watches, w)
		return &pb.WatchResponse{Header: e.header(), WatchId: w.id, Created: true}
	}
	if c := req.GetCancelRequest(); c != nil {
		s.cancelWatch(c.WatchId)
		return &pb.WatchResponse{Header: e.header(), WatchId: c.WatchId, Canceled: true}
	}
	if len(s.behind()) > 0 { // etcd drops a request for progress then
		return nil
	}
	return &pb.WatchResponse{Header: e.header(), WatchId: -1}
}

// batchMax is how many revisions etcd sends at once to a watch that is behind.
const batchMax = 1000

func (s *watchStream) continueWatch(w *watcher) *pb.WatchResponse {
	e := s.p.w.etcd
	m := &pb.WatchResponse{Header: e.header(), WatchId: w.id}
	if w.next < e.compact {
		s.cancelWatch(w.id)
		m.Canceled, m.CompactRevision = true, int64(e.compact)
		return m
	}
	end := min(e.newest()+1, max(w.next, 2)+batchMax) // revision 1 has no events
	for _, txn := range e.upTo(end - 1)[len(e.upTo(w.next-1)):] {
		m.Events = append(m.Events, txn.events...)
	}
	isBump := func(ev *mvccpb.Event) bool { return len(ev.Kv.Key) == 0 }
	m.Events, w.next = slices.DeleteFunc(m.Events, isBump), end
	return m
}
