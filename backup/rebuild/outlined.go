package rebuild

import (
	"context"
	"iter"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

func namesOf(segs []Segment) []object.Segment {
	names := make([]object.Segment, len(segs))
	for i, s := range segs {
		names[i] = s.Segment
	}
	return names
}

// outlined is unfolded, and adds its outline to each segment that a question does not need whole.
func outlined(ctx context.Context, segs []Segment, q changelog.IndexQuestion) iter.Seq[Segment] {
	var search *changelog.IndexSearch
	if len(segs) > 0 && segs[0].origin != nil && q.Wants != nil {
		search = q.Search(ctx, segs[0].origin.repo, segs[0].origin.identities, namesOf(segs))
	}
	if search == nil {
		return unfolded(ctx, segs)
	}
	return func(yield func(Segment) bool) {
		var batch []Segment
		flush := func() bool {
			for i, outline := range search.Outlines(ctx, namesOf(batch)) {
				if batch[i].outline = outline; !yield(batch[i]) {
					return false
				}
			}
			batch = batch[:0]
			return true
		}
		for s := range unfolded(ctx, segs) {
			if batch = append(batch, s); len(batch) == repo.FoldBatchSize && !flush() {
				return
			}
		}
		flush()
	}
}
