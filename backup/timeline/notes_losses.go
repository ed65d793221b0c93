package timeline

import (
	"context"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// lossesMax bounds a lossesNote.
const lossesMax = 1000

// A Loss is a part of the change log that is missing or damaged, and that a person has given up.
type Loss struct {
	First object.Revision `json:"first"`
	Last  object.Revision `json:"last"`
	Host  string          `json:"host"`
	At    time.Time       `json:"at"`
}

type lossesNote struct {
	Losses []Loss `json:"losses"`
}

// ReadLosses returns the accepted losses of a timeline, oldest first.
func ReadLosses(ctx context.Context, r *repo.Repo, t object.Timeline) ([]Loss, error) {
	note, _, err := getSigned[lossesNote](ctx, &History{repo: r}, noteKey(t, lossesKind), lossesKind)
	if note == nil {
		return nil, err
	}
	return note.Losses, nil
}

// AcceptLosses adds to the accepted losses of a timeline.
func AcceptLosses(ctx context.Context, r *repo.Repo, t object.Timeline, more []Loss) error {
	all, err := ReadLosses(ctx, r, t)
	if err != nil {
		return err
	}
	all = append(all, more...)
	return putNote(ctx, r, noteKey(t, lossesKind), lossesKind, lossesNote{all[max(0, len(all)-lossesMax):]})
}
