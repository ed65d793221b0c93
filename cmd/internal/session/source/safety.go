package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/term"
)

// passOverSafetyBackups keeps "newest" and times from meaning a backup of an undo. One can still be the
// base of a revision that was named, or that the change log has recorded since.
func (src *Source) passOverSafetyBackups(ctx context.Context) error {
	at := src.Point
	if at.Revision != 0 || at.ID != "" && at.ID != point.Newest {
		return nil
	}
	passed := map[object.SnapshotID]bool{}
	src.inventory.PassedOver = passed
	var newest *point.Located
	var selects []string // the newest backup of each role
	named := map[point.UndoRole]bool{}
	for {
		l, unlocated := src.locate(ctx, src.Repo)
		role := point.NoUndoRole
		if unlocated == nil && !l.Rebuilt() {
			var err error
			role, err = point.UndoRoleOf(ctx, src.Repo, l.Snapshot)
			if err != nil {
				return err
			}
		}
		if role == point.NoUndoRole {
			return src.reportPassedOver(newest, l, unlocated, strings.Join(selects, ", and "))
		}
		passed[l.Snapshot.ID] = true
		if newest == nil {
			newest = l
		}
		if !named[role] {
			named[role] = true
			selects = slices.Insert(selects, 0, fmt.Sprintf("--id %s selects the state %s (revision %d)",
				l.Snapshot.ID, roleWords[role], l.Revision))
		}
	}
}

var roleWords = map[point.UndoRole]string{point.BeforeUndo: "before an undo", point.AfterUndo: "after an undo"}

// reportPassedOver gets the newest backup of an undo, if any, and the result of the search without them.
func (src *Source) reportPassedOver(newest, instead *point.Located, unlocated error, selects string) error {
	if newest == nil || instead != nil && instead.Revision == newest.Revision {
		return nil
	}
	what := term.Counted(len(src.inventory.PassedOver), "backup", "backups") + " that an undo has taken"
	if errors.Is(unlocated, point.ErrNone) {
		return session.Wanting(selects, "the store has only %s", what)
	}
	src.session.Note("passing over %s; %s", what, selects)
	return nil
}
