package point

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"io"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// overlaps are pairs of segments with common revisions, and what was read of them.
type overlaps struct {
	pairs []overlap
	reads []*overlapRead
}

// overlap is a pair with the hashes of the common revisions.
type overlap struct {
	segments [2]object.Segment
	parts    [2]*part
}

// part is a range of a segment's revisions and the hash of its events.
type part struct {
	first, last object.Revision
	hash        hash.Hash
}

// overlapRead is one segment and its parts to compare.
type overlapRead struct {
	segment object.Segment
	parts   []*part
	err     error // why it cannot be read
}

func newOverlaps(pairs [][2]object.Segment, base, target object.Revision) *overlaps {
	o := &overlaps{}
	byKey := map[string]*overlapRead{}
	for _, p := range pairs {
		next := overlap{segments: p}
		for i, s := range p {
			next.parts[i] = &part{
				first: max(base+1, p[0].First, p[1].First), last: min(target, p[0].Last, p[1].Last),
				hash: sha256.New(),
			}
			if byKey[s.Key] == nil {
				byKey[s.Key] = &overlapRead{segment: s}
				o.reads = append(o.reads, byKey[s.Key])
			}
			byKey[s.Key].parts = append(byKey[s.Key].parts, next.parts[i])
		}
		o.pairs = append(o.pairs, next)
	}
	return o
}

// readAll reads every segment of the pairs. Its error is about the connection to them.
func (o *overlaps) readAll(ctx context.Context, from reader) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(2) // each takes some 20 MiB
	for _, one := range o.reads {
		g.Go(func() (err error) {
			one.err, err = segmentProblem(gctx, one.hashParts(gctx, from))
			return err
		})
	}
	return g.Wait()
}

func (r *overlapRead) hashParts(ctx context.Context, from reader) (err error) {
	seg, err := from.openSegment(ctx, r.segment)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, seg.Close()) }()
	for {
		rec, err := seg.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if rec.Kind == changelog.KindEvent {
			r.hashEvent(&rec.Event)
		}
	}
}

func (r *overlapRead) hashEvent(e *revision.Record) {
	key := e.AppendKey(nil)
	for _, p := range r.parts {
		if e.Revision < p.first || e.Revision > p.last {
			continue
		}
		// With their lengths, so that no byte can move from one to the next. A hash's Write does not fail.
		for _, b := range [][]byte{key, e.Value} {
			_, _ = p.hash.Write(binary.BigEndian.AppendUint64(nil, uint64(len(b))))
			_, _ = p.hash.Write(b)
		}
	}
}

// disputes returns the pairs that differ. The segment that the store received first counts.
func (o *overlaps) disputes() []dispute {
	var out []dispute
	for _, p := range o.pairs {
		if p.parts[0].first > p.parts[0].last ||
			bytes.Equal(p.parts[0].hash.Sum(nil), p.parts[1].hash.Sum(nil)) {
			continue
		}
		d := dispute{used: p.segments[0], left: p.segments[1], from: p.parts[0].first}
		if changelog.ByAge(d.used, d.left) > 0 {
			d.used, d.left = d.left, d.used
		}
		out = append(out, d)
	}
	return out
}
