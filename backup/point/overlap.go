package point

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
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

// dispute is a pair of segments that hold different changes for the same revisions, and which of them is
// used.
type dispute struct {
	used, left object.Segment
	from       object.Revision // the first revision that both hold
}

// undecided returns the error of a dispute whose younger segment is needed: no other one contains all of its
// revisions.
func (d dispute) undecided() error {
	return fail.New(fail.Wanting,
		fmt.Errorf("%w: segments %s and %s hold different changes for revision %d or a later one",
			damage.ErrContradiction, d.used.Key, d.left.Key, d.from),
		fmt.Sprintf("the store received %s later: repeat the command with --without-segment %s, and without "+
			"--to-revision or with --to-revision %d", d.left.Key, d.left.Key, d.used.Last))
}

// describe returns which of the two is used, why, and how to use the other one.
func (d dispute) describe(why string) string {
	stored := func(s object.Segment) string { return s.Modified.UTC().Format(time.RFC3339) }
	return fmt.Sprintf("CONTRADICTION from revision %d on: segments %s (stored %s) and %s (stored %s) hold "+
		"different changes. The first is used: %s. To use the other one: --without-segment %s",
		d.from, d.used.Key, stored(d.used), d.left.Key, stored(d.left), why, d.used.Key)
}

func notesOf(disputes []dispute) (notes []string) {
	for _, d := range disputes {
		notes = append(notes, d.describe("the store received it first"))
	}
	return notes
}

// rebuildDisputed rebuilds a point from segments of which some contradict each other: from those that the
// store received first, unless only the others lead to a hash that a member reported. An attempt consumes the
// snapshot's db file at o.Path, which is fetched again for the next one.
func (l *Located) rebuildDisputed(ctx context.Context, o MaterialiseOptions,
	run func([]object.Segment) (rebuild.Result, error),
) (rebuild.Result, error) {
	from := l.disputes[0].from
	for _, d := range l.disputes {
		from = min(from, d.from)
	}
	proven := func(res rebuild.Result, err error) bool {
		return err == nil && res.Proof != nil && res.Proof.Revision >= from
	}
	res, err := run(l.Segments)
	if proven(res, err) || ctx.Err() != nil || !errors.Is(err, damage.ErrNotProven) && err != nil {
		return res, err
	}
	others, ok := l.othersOfDisputes()
	if !ok {
		return res, err
	}
	if err := l.refetch(ctx, o); err != nil {
		return res, err
	}
	if second, err2 := run(others); proven(second, err2) {
		l.Segments = others
		for _, d := range l.disputes {
			d.used, d.left = d.left, d.used
			l.Notes = append(l.Notes, d.describe(fmt.Sprintf(
				"it leads to the hash that a member reported at revision %d", second.Proof.Revision)))
		}
		return second, nil
	}
	if err != nil {
		return res, err
	}
	if err := l.refetch(ctx, o); err != nil {
		return res, err
	}
	return run(l.Segments)
}

// othersOfDisputes returns the segments that lead to the point if each dispute is decided the other way.
func (l *Located) othersOfDisputes() ([]object.Segment, bool) {
	all := slices.Clone(l.segments)
	for _, d := range l.disputes {
		all = append(all, d.left)
	}
	return l.coverFrom(slices.DeleteFunc(all, func(s object.Segment) bool {
		return slices.ContainsFunc(l.disputes, func(d dispute) bool { return d.used.Key == s.Key })
	}))
}

// refetch overwrites the result of an attempt with the snapshot's db file.
func (l *Located) refetch(ctx context.Context, o MaterialiseOptions) error {
	f, err := os.OpenFile(o.Path, os.O_RDWR|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	return errors.Join(l.fetch(ctx, f, o), f.Close())
}

// fetch writes the snapshot's db file, without etcd's trailer.
func (l *Located) fetch(ctx context.Context, f *os.File, o MaterialiseOptions) error {
	m := l.Snapshot
	err := rebuild.FetchSnapshot(ctx, l.repo, m, f, l.identities, o.Progress.Stage("fetch", m.Object.Size), false)
	if err != nil {
		return err
	}
	if err := f.Truncate(m.Database.Size); err != nil {
		return fmt.Errorf("truncate %s: %w", o.Path, err)
	}
	return nil
}
