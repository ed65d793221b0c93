package retention

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
)

// untilReleased marks the keep of a file whose date is a guess.
var untilReleased = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// isOfGuess reports whether KeepGuesses has stored the keep. This release ignores it: it judges the date itself,
// which a later import can correct.
func (k Keep) isOfGuess() bool { return k.Until.Equal(untilReleased) }

// KeepGuesses keeps imported files from the prunes of releases up to 0.7, which take a guess for a date.
func KeepGuesses(ctx context.Context, d *object.Documents, files ...object.SnapshotID) error {
	if len(files) == 0 || d.Trust == nil || d.Trust.Signer == nil {
		return nil
	}
	all, err := ListKeeps(ctx, d, "")
	for _, id := range files {
		isDecided := func(k Keep) bool { return k.ID == id && (k.isOfGuess() || k.IsRelease()) }
		if err == nil && !slices.ContainsFunc(all, isDecided) {
			err = PutKeep(ctx, d, Keep{ID: id, At: time.Now(), Until: untilReleased, Note: "its date is a guess"})
		}
	}
	return err
}
