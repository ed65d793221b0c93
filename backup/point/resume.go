package point

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// A Head says how far a snapshot's db file was advanced, and with which segments.
type Head struct {
	rebuild.Checkpoint
	// Segments is how many were applied, Keys the hash of their keys.
	Segments int           `json:"segments"`
	Keys     object.SHA256 `json:"segment_keys"`
}

// HeadOf returns the head of a snapshot's unchanged file.
func HeadOf(m *object.Manifest) Head {
	rev := m.Database.Revision
	return Head{Checkpoint: rebuild.Checkpoint{Snapshot: rev, Revision: rev}, Keys: hashKeys(nil)}
}

func hashKeys(segs []object.Segment) (sum object.SHA256) {
	h := sha256.New()
	for _, s := range segs {
		_, _ = h.Write([]byte(s.Key + "\n")) // a hash's Write does not fail
	}
	h.Sum(sum[:0])
	return sum
}

// errDisputed is returned if segments contradict each other: deciding that can take several rebuilds.
var errDisputed = errors.New("segments contradict each other")

// continues reports whether the point's segments begin with those of a head that is beyond the snapshot.
func (l *Located) continues(h Head) bool {
	return h.Segments > 0 && h.Segments <= len(l.Segments) && h.Revision <= l.Revision &&
		h.Snapshot == l.Snapshot.Database.Revision && l.Segments[h.Segments-1].Last == h.Revision &&
		hashKeys(l.Segments[:h.Segments]) == h.Keys
}

// ResumeFrom settles the point, and returns the head from which a file of its snapshot can resume: h, or the
// snapshot's if the point is earlier than h or uses other segments.
func (l *Located) ResumeFrom(ctx context.Context, h Head) (Head, error) {
	if err := l.Settle(ctx); err != nil {
		return h, err
	}
	if len(l.disputes) > 0 {
		return h, fmt.Errorf("%w from revision %d on", errDisputed, l.disputes[0].from)
	}
	if err := l.unfoldChain(ctx); err != nil {
		return h, err
	}
	if l.continues(h) {
		return h, nil
	}
	return HeadOf(l.Snapshot), nil
}

// AdvanceFrom is ResumeFrom for a head that this process has written itself. If the segments after it are in
// order, those before it are not compared again.
func (l *Located) AdvanceFrom(ctx context.Context, h Head) (Head, error) {
	if err := l.unfoldChain(ctx); err != nil {
		return h, err
	}
	if !l.continues(h) {
		return l.ResumeFrom(ctx, h)
	}
	c := segmentChoice{
		reader: l.reader, base: h.Revision, target: l.Revision, all: l.segments,
		chosen: l.Segments[h.Segments:],
		choose: func([]object.Segment) ([]object.Segment, bool) { return nil, false },
	}
	if err := c.settleOverlaps(ctx); err != nil {
		return l.ResumeFrom(ctx, h)
	}
	return h, nil
}

// Advance appends the point's remaining segments to the file at path, and returns its new head. from is the
// result of AdvanceFrom. After an error or a crash, the file is still good for from.
func (l *Located) Advance(ctx context.Context, path string, from Head) (Head, error) {
	n := len(l.Segments)
	if n == from.Segments {
		return from, nil
	}
	if from.Segments == 0 {
		if err := l.checkJoinAt(ctx, path); err != nil {
			return from, err
		}
	}
	next, err := rebuild.Advance(ctx, rebuild.Options{
		Path: path, Target: l.Segments[n-1].Last, From: &from.Checkpoint,
		Segments: rebuild.FromRepo(l.repo, l.Segments[from.Segments:], l.identities),
	})
	if err != nil {
		return from, l.Explain(ctx, err)
	}
	return Head{Checkpoint: next, Segments: n, Keys: hashKeys(l.Segments)}, nil
}

// Resume is Forward for a copy of a file that Advance has written. from is the result of ResumeFrom.
func (l *Located) Resume(ctx context.Context, o MaterialiseOptions, from Head) (*rebuild.Result, error) {
	if err := l.settleBehind(ctx); err != nil {
		return nil, err
	}
	l.joined = l.joined || o.TailOnly && from.Segments > 0 // Advance has compared the older records
	if err := l.checkJoinAt(ctx, o.Path); err != nil {
		return nil, err
	}
	o.Progress.Report("rebuild", 0, 1)
	rest := slices.Concat(l.Segments[from.Segments:], l.Behind)
	// Only a point within a catch-up can follow a list that is dated too early, and recorders that put facts
	// into the names of segments write no such list.
	n := len(l.Segments)
	dated := o.TailOnly && n > 0 && len(timeline.SegmentFacts(l.Segments[n-1])) > 0
	res, err := rebuild.To(ctx, rebuild.Options{
		Path: o.Path, Target: l.Revision, From: &from.Checkpoint, NoProof: o.NoProof, LeasesDated: dated,
		Segments: rebuild.FromRepo(l.repo, rest, l.identities), Edit: dbfile.EditOptions{Lazy: o.TailOnly},
	})
	if err != nil {
		return nil, err
	}
	o.Progress.Report("rebuild", 1, 1)
	return &res, nil
}
