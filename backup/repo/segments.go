package repo

import (
	"context"
	"fmt"
	"io"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// SegmentsOf returns the segments of one timeline, in the order of SortSegments.
func (c *Catalog) SegmentsOf(t object.Timeline) []object.Segment {
	return slices.Clone(object.OnTimeline(c.Segments, t))
}

// WithoutSegments returns a catalog without some segments. It calls drop once for each, and shares the list
// with c if none is dropped.
func (c *Catalog) WithoutSegments(drop func(object.Segment) bool) *Catalog {
	less := *c
	if i := slices.IndexFunc(c.Segments, drop); i >= 0 {
		kept := slices.DeleteFunc(slices.Clone(c.Segments[i+1:]), drop)
		less.Segments = slices.Concat(c.Segments[:i], kept)
	}
	return &less
}

// SegmentData reads a segment's object. The caller closes the reader.
func (r *Repo) SegmentData(ctx context.Context, s object.Segment) (io.ReadCloser, error) {
	id := CachedSegmentID{Store: r.docs.Store.String(), Key: s.Key, Size: s.Size}
	body, err := OpenCachedSegment(ctx, id, func() (io.ReadCloser, error) {
		return r.docs.Store.Get(ctx, s.Key, 0, -1)
	})
	if err != nil {
		return nil, fmt.Errorf("read segment %s: %w", s.Key, err)
	}
	return r.proven(s, body)
}

// PutSegment signs a segment, and stores it exclusively and with the store's Object Lock.
func (r *Repo) PutSegment(ctx context.Context, s object.Segment, src store.Source) error {
	s, err := signSegment(r.docs, s, src.SHA256)
	if err != nil {
		return err
	}
	return r.PutSegmentCopy(ctx, s, src)
}

// PutSegmentCopy is PutSegment without signing: a copy keeps the signature of the original, if it has one.
func (r *Repo) PutSegmentCopy(ctx context.Context, s object.Segment, src store.Source) error {
	_, err := r.docs.Store.Put(ctx, s.Key, src, store.PutOptions{IfAbsent: true, Retain: true})
	if err != nil {
		return fmt.Errorf("put segment %s: %w", s.Key, err)
	}
	return nil
}
