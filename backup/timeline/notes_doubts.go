package timeline

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// A Doubt is the last restore point before a snapshot that could not be shown to continue it.
type Doubt struct {
	At time.Time `json:"at"`
	// Snapshot and the change log after it lead to Revision.
	Snapshot object.SnapshotID `json:"snapshot"`
	Revision object.Revision   `json:"revision"`
}

// Until returns how long retention keeps the point.
func (d Doubt) Until() time.Time { return d.At.Add(heldFor) }

type doubtsNote struct {
	Doubts []Doubt `json:"doubts"`
}

// NoteDoubt has retention keep a restore point. A nightly job on a cluster that compacts can be in doubt
// every night, so only the first doubt of each week is noted.
func (h *History) NoteDoubt(ctx context.Context, last *object.Manifest, reach object.Revision,
	now time.Time,
) error {
	const week = 7 * 24 * time.Hour // Truncate counts from a Monday
	doubts, err := h.Doubts(ctx, last.Timeline)
	thisWeek := func(d Doubt) bool { return d.At.Truncate(week).Equal(now.Truncate(week)) }
	if err != nil || slices.ContainsFunc(doubts, thisWeek) {
		return err
	}
	// Prune's guard must still see why an old backup has stayed so long.
	doubts = slices.DeleteFunc(doubts, func(d Doubt) bool { return now.Sub(d.Until()) > heldFor })
	doubts = append(doubts, Doubt{At: now.UTC(), Snapshot: last.ID, Revision: reach})
	return putNote(ctx, h.repo, noteKey(last.Timeline, doubtsKind), doubtsKind, doubtsNote{doubts})
}

// Doubts returns the noted doubts of a timeline, oldest first. Some may have expired.
func (h *History) Doubts(ctx context.Context, t object.Timeline) ([]Doubt, error) {
	if !h.has(noteKey(t, doubtsKind)) {
		return nil, nil
	}
	return ReadDoubts(ctx, h.repo, t)
}

// ReadDoubts is Doubts for a caller that needs no more of the history.
func ReadDoubts(ctx context.Context, r *repo.Repo, t object.Timeline) ([]Doubt, error) {
	note, _, err := getSigned[doubtsNote](ctx, &History{repo: r}, noteKey(t, doubtsKind), doubtsKind)
	if note == nil {
		return nil, err
	}
	return note.Doubts, nil
}
