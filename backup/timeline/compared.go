package timeline

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/probe"
)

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
