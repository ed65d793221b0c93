package recorder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

const (
	// StaggerPartSize is how many revisions etcd sends to a watch that is behind, in each pass over its
	// history (server/v3 storage/mvcc/watcher_group.go, watchBatchMaxRevs).
	StaggerPartSize = 1000
	// MaxStaggerParts is how many full parts StaggerWatches fetches at most. etcd serves 512 watches in a
	// pass, those of other clients included.
	MaxStaggerParts = 256
)

// ErrStaggerSpool is returned if the messages of staggered watches cannot be written or read again.
var ErrStaggerSpool = errors.New("cannot spool the missing revisions")

// A StaggerSpool holds messages until those before them have arrived.
type StaggerSpool interface {
	io.WriterAt
	io.ReaderAt
}

// StaggerOptions say which revisions to fetch, and where to keep them.
type StaggerOptions struct {
	WatchOptions
	// To is the last revision. The member must have it, and it must be within MaxStaggerParts parts of From.
	To object.Revision
	// Spool receives at most SpoolMax bytes.
	Spool    StaggerSpool
	SpoolMax int64
	// Heard is called for every message that arrives. It may be nil.
	Heard func()
}

// A StaggeredRange is a range of revisions that was fetched in parts. It holds one message in memory.
type StaggeredRange struct {
	spool      StaggerSpool
	size, room int64
	parts      []staggerPart
	byID       map[int64]*staggerPart // the parts whose watches were created
	whole      int                    // parts at the start that are complete
	err        error                  // why no more are

	next int // the part that Next reads
	data []byte
	resp WatchResponse
}

// staggerPart is the share of one watch.
type staggerPart struct {
	first, last object.Revision
	messages    []extent
	complete    bool
	err         error // why its watch ended early
}

// extent is the place of a message in the spool.
type extent struct{ offset, length int64 }

// StaggerWatches fetches the revisions From to To with one watch for each StaggerPartSize of them, all on one
// stream.
//
// In each pass, etcd blocks writes, reads every revision that any watch lacks, and hands each watch
// StaggerPartSize of them. So one watch needs a pass per part, while staggered watches are served together.
// StaggerWatches only spools what arrives, because each watch causes further passes until it is cancelled.
//
// If the fetch fails, the StaggeredRange has the revisions up to the first incomplete part, and then the
// error.
func StaggerWatches(ctx context.Context, conn *grpc.ClientConn, o StaggerOptions) *StaggeredRange {
	b := newStaggeredRange(o)
	if b.err == nil {
		b.err = b.fetchParts(ctx, conn, o)
	}
	return b
}

func newStaggeredRange(o StaggerOptions) *StaggeredRange {
	b := &StaggeredRange{spool: o.Spool, room: o.SpoolMax, byID: map[int64]*staggerPart{}}
	if o.From < 1 || o.To < o.From || o.To-o.From >= MaxStaggerParts*StaggerPartSize {
		b.err = fmt.Errorf("watch: cannot fetch revisions %d to %d at once", o.From, o.To)
		return b
	}
	for first := o.From; first < o.To; first += StaggerPartSize {
		b.parts = append(b.parts, staggerPart{first: first, last: min(o.To, first+StaggerPartSize) - 1})
	}
	// The last revision is a part of its own, whose watch catches up in the first pass despite new writes.
	// etcd then pauses for as long as that pass took (syncWatchersLoop), which can save the second one.
	b.parts = append(b.parts, staggerPart{first: o.To, last: o.To})
	return b
}

func (b *StaggeredRange) fetchParts(ctx context.Context, conn *grpc.ClientConn, o StaggerOptions) error {
	s, err := newWatchStream(ctx, conn, o.WatchOptions)
	if err != nil {
		return err
	}
	defer s.Close()
	// Sending fails with io.EOF once the stream has ended; receiving returns the reason.
	for _, p := range b.parts {
		if err := s.create(p.first); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	for b.whole < len(b.parts) {
		if err := s.receive(); err != nil {
			return err
		}
		if o.Heard != nil {
			o.Heard()
		}
		complete, err := b.accept(&s.resp)
		if err == nil && complete {
			err = s.stream.SendMsg(&etcdserverpb.WatchRequest{
				RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{
					CancelRequest: &etcdserverpb.WatchCancelRequest{WatchId: s.resp.watchID},
				},
			})
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	return nil
}

// accept files a message under its part and reports whether it completes the part. A part that has failed is
// an error only after all parts before it are complete.
func (b *StaggeredRange) accept(r *WatchResponse) (complete bool, err error) {
	p := b.byID[r.watchID]
	switch {
	case r.Created && r.Canceled: // refused
		return false, r.ended(b.parts[0].first)
	case r.Created && p == nil && len(b.byID) < len(b.parts): // etcd answers in the order of the requests
		b.byID[r.watchID] = &b.parts[len(b.byID)]
		return false, nil
	case r.Progress() && r.CompactRevision == 0:
		return false, nil
	case r.Created || p == nil:
		return false, fmt.Errorf("watch: %w: unexpected watch ID %d", revision.ErrMalformedMessage, r.watchID)
	case p.complete || p.err != nil: // what a watch sends until it is cancelled belongs to the next part
		return false, nil //nolint:nilerr // a part's error is returned in its turn
	}
	if p.err = r.ended(p.first); p.err == nil {
		if err := b.keep(p, r); err != nil {
			return false, err
		}
	}
	for b.whole < len(b.parts) && b.parts[b.whole].complete {
		b.whole++
	}
	if b.whole < len(b.parts) {
		err = b.parts[b.whole].err
	}
	return p.complete, err
}

// keep spools a message of a part.
func (b *StaggeredRange) keep(p *staggerPart, r *WatchResponse) error {
	length := int64(len(r.data))
	if b.size+length > b.room {
		return fmt.Errorf("watch: %w: they exceed %d bytes", ErrStaggerSpool, b.room)
	}
	if _, err := b.spool.WriteAt(r.data, b.size); err != nil {
		return fmt.Errorf("watch: %w: %w", ErrStaggerSpool, err)
	}
	p.messages = append(p.messages, extent{b.size, length})
	b.size += length
	if r.Fragment {
		return nil
	}
	event, _, err := r.parseEvent(r.last)
	if err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	p.complete = event.Revision >= p.last
	return nil
}

// Next returns the next message in the order of revisions, valid until the next call. Its Each omits events
// that belong to a later part. After the last message it returns nil, with an error if the fetch ended early.
func (b *StaggeredRange) Next() (*WatchResponse, error) {
	for b.next < b.whole && len(b.parts[b.next].messages) == 0 {
		b.next++
	}
	if b.next == b.whole {
		return nil, b.err
	}
	p := &b.parts[b.next]
	at := p.messages[0]
	p.messages = p.messages[1:]
	b.data = slices.Grow(b.data[:0], int(at.length))[:at.length]
	if n, err := b.spool.ReadAt(b.data, at.offset); n < len(b.data) {
		return nil, fmt.Errorf("watch: %w: %w", ErrStaggerSpool, err)
	}
	if err := b.resp.Parse(b.data); err != nil {
		return nil, fmt.Errorf("watch: %w: %w", ErrStaggerSpool, err)
	}
	b.resp.through = p.last
	return &b.resp, nil
}
