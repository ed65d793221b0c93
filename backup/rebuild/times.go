package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/revision"
)

// Time says when a recorder first saw a revision, by its clock: after After, and at By at the latest. Either
// is zero if the log does not say. A recorder sees a change within milliseconds, or, if it was away, when it
// has caught up.
type Time struct {
	After, By time.Time
}

// Close reports whether By is the time of the change itself, and not only a bound.
func (t Time) Close() bool {
	return !t.By.IsZero() && !t.After.IsZero() && t.By.Sub(t.After) <= changelog.TimePrecision
}

// addMark adds a time mark to the time of revision r.
func (t *Time) addMark(m changelog.TimeMark, r revision.Revision) {
	switch {
	case !t.By.IsZero(): // an overlapping segment's says nothing new
	case m.Revision < r:
		t.After = m.Time
	default:
		t.By = m.Time
	}
}

// newestProofs returns the proofs in order of their revisions, each once, at most proofsMax.
func newestProofs(all []changelog.Proof) []changelog.Proof {
	slices.SortStableFunc(all, func(a, b changelog.Proof) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time))
	})
	all = slices.CompactFunc(all, func(a, b changelog.Proof) bool {
		return a.Revision == b.Revision && a.CompactRevision == b.CompactRevision && a.Hash == b.Hash
	})
	return slices.Clone(all[max(0, len(all)-proofsMax):])
}

// marksMax bounds what Marks returns: ten a second for a day.
const marksMax = 1 << 20

// Marks reads the time marks of segments, for changelog.ResolveTime. The segments need not be contiguous, nor
// of one timeline. It reads each to its end, which alone shows that it is undamaged. A segment whose first
// mark stands twice has only changelog.MarkConfirmed ones.
func Marks(ctx context.Context, segs []Segment) (marks []changelog.Mark, err error) {
	for _, s := range segs {
		from := len(marks)
		err := eachRecord(ctx, s, func(r *changelog.Record) error {
			if r.Kind != changelog.KindTime {
				return nil
			}
			if len(marks) == marksMax {
				return fmt.Errorf("more than %d time marks", marksMax)
			}
			marks = append(marks, changelog.Mark{
				Timeline: s.Timeline, Revision: r.Time.Revision,
				Time: r.Time.Time,
			})
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read the time marks of segment %s: %w", s.Key, err)
		}
		if own := marks[from:]; len(own) > 1 && own[0] == own[1] {
			for i := range own {
				own[i].Kind = changelog.MarkConfirmed
			}
		}
	}
	return marks, nil
}
