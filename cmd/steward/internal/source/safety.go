package source

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/safety"
	"etcd-steward/internal/term"
)

// passOverSafetyBackups keeps "newest" and times from meaning a safety backup. One can still be the base of
// a revision that was named, or that the change log has recorded since.
func (src *Source) passOverSafetyBackups(ctx context.Context) error {
	at := src.Point
	if at.Revision != 0 || at.ID != "" && at.ID != point.Newest {
		return nil
	}
	passed := map[object.SnapshotID]bool{}
	src.inventory.PassedOver = passed
	var newest *point.Located
	for {
		l, unlocated := src.locate(ctx, src.Repo)
		isSafety := false
		if unlocated == nil && !l.Rebuilt() {
			var err error
			isSafety, err = safety.Is(ctx, src.Repo, l.Snapshot)
			if err != nil {
				return err
			}
		}
		if !isSafety {
			return src.reportPassedOver(newest, l, unlocated)
		}
		passed[l.Snapshot.ID] = true
		if newest == nil {
			newest = l
		}
	}
}

// reportPassedOver gets the newest safety backup, if any, and the result of the search without them.
func (src *Source) reportPassedOver(newest, instead *point.Located, unlocated error) error {
	if newest == nil || instead != nil && instead.Revision == newest.Revision {
		return nil
	}
	what := term.Counted(len(src.inventory.PassedOver), "safety backup", "safety backups") +
		" of the state before keys were overwritten"
	selects := fmt.Sprintf("--id %s selects revision %d", newest.Snapshot.ID, newest.Revision)
	if errors.Is(unlocated, point.ErrNone) {
		return command.Wanting(selects, "the store has only %s", what)
	}
	src.session.Note("passing over %s; %s", what, selects)
	return nil
}
