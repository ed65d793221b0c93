package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/term"
)

// CopiedChanges is the outcome for the change log.
type CopiedChanges struct {
	Copied  int   `json:"copied"`
	Skipped int   `json:"skipped"`
	Failed  int   `json:"failed"`
	Bytes   int64 `json:"bytes"` // transferred to the second store
	// Problems are the segments that could not be copied, with the reasons.
	Problems []verify.Damage `json:"problems,omitempty"`
}

const (
	// copyAhead bounds the bytes of the segments that are under way. A large one counts as an eighth of it.
	copyAhead = 32 << 20
	// copyBuffer is the maximum size of a segment that is kept in memory between its hash and its upload.
	// Larger ones are read twice.
	copyBuffer = 12 << 20
)

// copyChanges copies all segments, byte for byte, and then the marks about them.
func (c *copier) copyChanges(ctx context.Context, from *repo.Catalog, out *Copied) error {
	var missing []object.Segment
	for _, s := range from.Segments {
		if !s.Copied {
			missing = append(missing, s)
			continue
		}
		out.Changes.Skipped += repo.CountSegments(s) // its copy was hashed, and written exclusively
		c.advance(s.Size)
	}
	for batch, err := range repo.RemainingInBatches(ctx, c.o.From, missing) {
		if err == nil {
			err = c.copyBatch(ctx, batch, &out.Changes)
		}
		if err != nil {
			return err
		}
	}
	if n := repo.CountSegments(missing...) - out.Changes.Copied - out.Changes.Failed; n > 0 {
		out.Changes.Failed += n
		out.Changes.Problems = append(out.Changes.Problems, verify.Damage{
			Key: c.o.From.Store().String(), Problem: term.Counted(n, "segment was", "segments were") +
				" removed during the copy",
		})
	}
	return c.copyLogMarks(ctx, from, out)
}

// copyBatch copies single segments, and counts them in out. It decodes those that are not encrypted first.
func (c *copier) copyBatch(ctx context.Context, segs []object.Segment, out *CopiedChanges) error {
	problems := make([]string, len(segs))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(verify.RequestsAhead)
	ahead, check := semaphore.NewWeighted(copyAhead), verify.NewChecker(c.o.From)
	for i, s := range segs {
		g.Go(func() error {
			weight := min(s.Size, copyAhead/8)
			err := ahead.Acquire(gctx, weight)
			if err != nil {
				return err
			}
			defer ahead.Release(weight)
			if !s.Encrypted {
				err = check(gctx, s)
			}
			if err == nil {
				err = c.copySegment(gctx, s)
			}
			problems[i], err = copyProblem(gctx, err)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, s := range segs {
		if problems[i] != "" {
			out.Failed++
			out.Problems = append(out.Problems, verify.Damage{Key: s.Key, Problem: problems[i]})
			continue
		}
		out.Copied++
		out.Bytes += s.Size
	}
	return nil
}

// copySegment copies one segment. Without a manifest, it checks the store's own hash, and that the copy is
// equal.
func (c *copier) copySegment(ctx context.Context, s object.Segment) error {
	var content bytes.Buffer
	keep := io.Discard
	if s.Size <= copyBuffer {
		content.Grow(int(s.Size))
		keep = &content
	}
	sum, err := verify.HashSegment(ctx, c.o.From, s, keep)
	if err != nil {
		return err
	}
	src := store.Source{Reader: bytes.NewReader(content.Bytes()), Size: s.Size, SHA256: sum}
	if s.Size > copyBuffer {
		again := &ranged{
			ctx: ctx, size: s.Size, advance: func(int64) {},
			open: func(offset int64) (io.ReadCloser, error) {
				return c.o.From.Store().Get(ctx, s.Key, offset, -1)
			},
		}
		defer again.close()
		src.Reader = again
	}
	err = c.o.To.PutSegmentCopy(ctx, s, src)
	exists := errors.Is(err, store.Exists)
	if err != nil && !exists {
		return err
	}
	c.advance(s.Size)
	info, headErr := c.o.To.Store().Head(ctx, s.Key)
	if headErr == nil && info.Size == s.Size && info.SHA256 == sum {
		return nil
	}
	if exists {
		return c.compareSegment(ctx, s, sum)
	}
	there, err := verify.HashSegment(ctx, c.o.To, s, io.Discard)
	if err != nil {
		return fmt.Errorf("check the copy of segment %s: %w", s.Key, err)
	}
	if there != sum {
		return damage.Errorf("segment %s: %s holds different data under its name", s.Key, c.o.To.Store())
	}
	return nil
}

// copyLogMarks copies the recorders' marks and the results of verifications. A recorder's mark may be newer
// than the listing of the segments: then it is reduced to the copied ones.
func (c *copier) copyLogMarks(ctx context.Context, from *repo.Catalog, out *Copied) error {
	for _, t := range from.Recorded {
		rec, ok, err := c.o.From.Marks().Recorded(ctx, t)
		if err != nil {
			return err
		}
		if !ok {
			continue // missing or damaged
		}
		if segs := from.SegmentsOf(t); len(segs) > 0 {
			newest := slices.MaxFunc(segs,
				func(a, b object.Segment) int { return cmp.Compare(a.Last, b.Last) })
			if rec.Through > newest.Last {
				rec.Through, rec.Time = newest.Last, newest.ID.Time()
			}
		}
		has, ok, err := c.o.To.Marks().Recorded(ctx, t)
		if err != nil {
			return err
		}
		if ok && reflect.DeepEqual(has, rec) {
			continue
		}
		if err := c.o.To.Marks().PutRecorded(ctx, rec); err != nil {
			return err
		}
		out.Documents++
	}
	for _, t := range from.VerifiedChanges {
		wrote, err := c.o.To.Marks().TakeVerifiedRanges(ctx, c.o.From.Marks(), t)
		if object.ExceptRefusal(err) != nil { // a lost result only costs a verification
			return err
		}
		if wrote {
			out.Documents++
		}
	}
	return nil
}
