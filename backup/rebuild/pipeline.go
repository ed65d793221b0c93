package rebuild

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/revision"
)

const (
	// decodeAhead is how many segments are decoded at once, at some 20 MiB each.
	decodeAhead = 2
	// Segments of at most fetchMax bytes are fetched before they are decoded, fetchers at once. A change log
	// has thousands of small objects, and each costs a store's latency. Up to fetchAhead of them wait, with
	// fetchBytes in all.
	fetchers   = 128
	fetchAhead = 2048
	fetchMax   = 1 << 20
	fetchBytes = 16 << 20
	// chunkBytes is how many bytes of events travel together; a larger event travels alone.
	chunkBytes = 512 << 10
	// chunksAhead is how many chunks of a segment wait: decoding goes on while a batch is written.
	chunksAhead = 3
	// segmentsAhead is how many segments are decoded, at least in part, before they are needed.
	segmentsAhead = 8
)

// chunk is a run of a segment's records, copied out of its decoder.
type chunk struct {
	records []changelog.Record
	data    []byte        // the events' values
	err     error         // after the records; io.EOF means that the segment is undamaged
	used    chan struct{} // of a chunk that grew for a large event: closed when it was applied
}

// fits reports whether the chunk has room for the record. An empty chunk always has.
func (c *chunk) fits(rec *changelog.Record) bool {
	return len(c.records) == 0 || len(c.records) < chunkBytes/256 && rec.Kind != changelog.KindLeases &&
		(rec.Kind != changelog.KindEvent || len(c.data)+len(rec.Event.Value) <= chunkBytes)
}

func (c *chunk) add(rec *changelog.Record) {
	r, start := *rec, len(c.data)
	r.Event.Value, r.Leases.Leases = nil, nil // in the decoder's buffers, perhaps of an earlier record
	switch rec.Kind {
	case changelog.KindEvent:
		// it grows only for the first event, so earlier values stay valid
		c.data = append(c.data, rec.Event.Value...)
		r.Event.Value = c.data[start:]
	case changelog.KindLeases:
		r.Leases.Leases = slices.Clone(rec.Leases.Leases)
	}
	c.records = append(c.records, r)
}

// decoding is a segment with its chunks. The channel is closed after a chunk with an error.
type decoding struct {
	Segment
	chunks chan *chunk
}

// pipeline decodes segments ahead of their reader, a few at a time. It keeps nothing for the others.
type pipeline struct {
	wg    sync.WaitGroup
	stop  context.CancelFunc
	outs  chan decoding // in order
	ahead chan struct{} // one item per segment that was taken and not read to its end
	free  sync.Pool     // of *chunk
}

// startPipeline begins to decode. The pipeline ends with its segments, with ctx, or with close.
func startPipeline(ctx context.Context, segs []Segment, q changelog.IndexQuestion) *pipeline {
	ctx, stop := context.WithCancel(ctx)
	p := &pipeline{
		stop: stop, outs: make(chan decoding, segmentsAhead), ahead: make(chan struct{}, segmentsAhead),
	}
	p.free.New = func() any { return &chunk{data: make([]byte, 0, chunkBytes)} }
	queue := make(chan Segment, fetchAhead)
	p.wg.Go(func() { p.fetchSmall(ctx, outlined(ctx, segs, q), queue) })
	// Segments are taken in order, so the one that the reader needs is always among those being decoded.
	work := make(chan func())
	p.wg.Go(func() {
		defer close(p.outs)
		defer close(work)
		for s := range queue {
			if !sendBefore(ctx, p.ahead, struct{}{}) {
				return
			}
			if s.outline != nil {
				p.outs <- decoding{Segment: s}
				continue
			}
			out := make(chan *chunk, chunksAhead)
			p.outs <- decoding{s, out}
			work <- func() { p.decode(ctx, s, out) }
		}
	})
	for range decodeAhead {
		p.wg.Go(func() {
			for decode := range work {
				decode()
			}
		})
	}
	return p
}

// sendBefore reports whether it sent the value before ctx ended.
func sendBefore[T any](ctx context.Context, to chan<- T, v T) bool {
	select {
	case to <- v:
		return true
	case <-ctx.Done():
		return false
	}
}

// fetchSmall queues the segments, and starts to fetch the small ones. Each can then be opened once.
func (p *pipeline) fetchSmall(ctx context.Context, segs iter.Seq[Segment], queue chan<- Segment) {
	defer close(queue)
	memory, requests := semaphore.NewWeighted(fetchBytes), make(chan struct{}, fetchers)
	for s := range segs {
		if s.origin != nil && s.outline == nil && s.Size <= fetchMax {
			if memory.Acquire(ctx, s.Size) != nil || !sendBefore(ctx, requests, struct{}{}) {
				return
			}
			fetched, from, name := make(chan openFunc, 1), s.origin, s.Segment
			p.wg.Go(func() {
				fetched <- from.prefetch(ctx, name)
				<-requests
			})
			s.Open = func(ctx context.Context) (*changelog.Segment, error) {
				select {
				case open := <-fetched:
					memory.Release(name.Size)
					return open(ctx)
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
		}
		if !sendBefore(ctx, queue, s) {
			return
		}
	}
}

// close ends the pipeline and waits for its goroutines.
func (p *pipeline) close() {
	p.stop()
	p.wg.Wait()
}

// errStopped means that the chunks are no longer read.
var errStopped = errors.New("stopped")

// decode sends one segment's chunks to out.
func (p *pipeline) decode(ctx context.Context, s Segment, out chan<- *chunk) {
	defer close(out)
	if ctx.Err() != nil {
		return
	}
	c := p.newChunk()
	err := eachRecord(ctx, s, func(rec *changelog.Record) error {
		if !c.fits(rec) {
			if err := c.send(ctx, out); err != nil {
				return err
			}
			c = p.newChunk()
		}
		c.add(rec)
		return nil
	})
	if errors.Is(err, errStopped) {
		return // the reader may have the chunk
	}
	if c.err = err; err == nil {
		c.err = io.EOF
	}
	_ = c.send(ctx, out)
}

// send hands the chunk to the reader. After a large event it waits until that was applied: a queue of them
// would take a lot of memory.
func (c *chunk) send(ctx context.Context, out chan<- *chunk) error {
	var used chan struct{}
	if cap(c.data) > 2*chunkBytes {
		used = make(chan struct{})
		c.used = used
	}
	if !sendBefore(ctx, out, c) {
		return errStopped
	}
	if used == nil {
		return nil
	}
	select {
	case <-used:
		return nil
	case <-ctx.Done():
		return errStopped
	}
}

func (p *pipeline) newChunk() *chunk {
	c, _ := p.free.Get().(*chunk)
	return c
}

// release allows a chunk to be reused, unless it grew for a large event.
func (p *pipeline) release(c *chunk) {
	if c.used != nil {
		close(c.used)
		return
	}
	*c = chunk{records: c.records[:0], data: c.data[:0]}
	p.free.Put(c)
}

// readSegments visits the records of segments in order, ahead of which it decodes, and calls ended after each
// segment. It returns a SegmentError for the segment at fault.
func readSegments(ctx context.Context, segs []Segment, q changelog.IndexQuestion,
	visit func(*changelog.Record) error, ended func(Segment) error,
) (err error) {
	p := startPipeline(ctx, segs, q)
	defer p.close()
	for s := range p.outs {
		at := s.First
		if s.outline != nil {
			err = s.outline.Replay(visit)
		} else {
			err = p.readSegment(s.chunks, &at, visit)
		}
		if err == nil {
			<-p.ahead
			err = ended(s.Segment)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if s.unlisted {
			return err
		}
		if err != nil {
			return &SegmentError{Segment: s.Key, Revision: at, Err: err}
		}
	}
	return ctx.Err() // which ends the pipeline early
}

// readSegment visits one segment's records. at is the revision of the last event.
func (p *pipeline) readSegment(chunks <-chan *chunk, at *revision.Revision,
	visit func(*changelog.Record) error,
) error {
	for c := range chunks {
		for i := range c.records {
			r := &c.records[i]
			if r.Kind == changelog.KindEvent {
				*at = r.Event.Revision
			}
			if err := visit(r); err != nil {
				return err
			}
		}
		err := c.err
		p.release(c)
		if err == io.EOF { //nolint:errorlint // set by decode, while another error can wrap one
			return nil
		}
		if err != nil {
			return err
		}
	}
	return errStopped
}

// eachRecord reads one segment to its end.
func eachRecord(ctx context.Context, s Segment, visit func(*changelog.Record) error) (err error) {
	recs, err := s.Open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, recs.Close()) }()
	for {
		rec, err := recs.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = visit(rec)
		}
		if err != nil {
			return err
		}
	}
}
