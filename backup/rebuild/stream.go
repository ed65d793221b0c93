package rebuild

import (
	"context"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/term"
)

// StreamOptions say what Stream reads.
type StreamOptions struct {
	// Segments are a cover, in order of their first revision. Where they overlap, the earlier one counts.
	Segments []Segment
	// After and Last bound the events: those of the revisions After+1 to Last, none of which may be missing.
	After, Last revision.Revision
	// Question, if it has Wants, lets Stream visit the outline of a segment in its place.
	Question changelog.IndexQuestion
}

// Stream visits the events of a range of revisions, each once and in order, and all other records of the
// segments as they come. A record is valid during the call. Trust what was visited only after Stream returns
// without error: a segment's damage shows at its end.
func Stream(ctx context.Context, o StreamOptions, visit func(*changelog.Record) error) error {
	segs, err := needed(o.Segments, o.After, o.Last)
	if err != nil {
		return err
	}
	q, done, total := o.Question, 0, 0
	for _, s := range segs {
		total += repo.CountSegments(s.Segment)
	}
	report := func() {
		if q.Wants != nil {
			term.ProgressOf(ctx).Step("search", done, total)
		}
	}
	report()
	return readSegments(ctx, segs, q, func(r *changelog.Record) error {
		if rev := r.Event.Revision; r.Kind == changelog.KindEvent && (rev <= o.After || rev > o.Last) {
			return nil
		}
		return visit(r)
	}, func(s Segment) error {
		o.After, done = max(o.After, s.Last), done+1
		report()
		return nil
	})
}
