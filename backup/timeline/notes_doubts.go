package timeline

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/probe"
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

// unconfirmedMax bounds a comparedNote.
const unconfirmedMax = 2000

// comparedNote is what backups have found out about the members' data.
type comparedNote struct {
	At time.Time `json:"at"`
	// Last is the newest comparison of snapshots, or an earlier difference that it has not refuted.
	Last        *probe.Comparison   `json:"last,omitempty"`
	Unconfirmed []object.SnapshotID `json:"unconfirmed,omitempty"`
}

// Comparison returns the comparison of the members' snapshots that counts; nil if there is none, or h is nil.
func (h *History) Comparison() *probe.Comparison {
	if h == nil {
		return nil
	}
	return h.compared.Last
}

// Confirmation returns whether another member had the data of a backup. h may be nil.
func (h *History) Confirmation(id object.SnapshotID) object.Confirmation {
	if h == nil {
		return object.Proven
	}
	if file, _ := h.ImportOf(id); file.Member != "" || slices.Contains(h.compared.Unconfirmed, id) {
		return object.Unconfirmed
	}
	return object.Proven
}

// NoteComparison records what holds after a backup has compared members, or has not: found is then nil. It
// adds to the unconfirmed backups.
func (h *History) NoteComparison(ctx context.Context, v *probe.View, found *probe.Comparison,
	unconfirmed ...object.SnapshotID,
) error {
	if found == nil && len(unconfirmed) == 0 && !h.compared.Last.Differs() {
		return nil
	}
	// Another master may have written during the streams.
	note, _, err := getSigned[comparedNote](ctx, h, comparedKey, comparedKind)
	if err != nil {
		return err
	}
	note = cmp.Or(note, new(comparedNote))
	all := append(note.Unconfirmed, unconfirmed...)
	h.compared = comparedNote{
		At: time.Now().UTC(), Last: note.Last.In(v, v).Then(found),
		Unconfirmed: all[max(0, len(all)-unconfirmedMax):],
	}
	return putNote(ctx, h.repo, comparedKey, comparedKind, h.compared)
}
