package restores

import (
	"cmp"
	"context"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/restore/keys"
)

// WarnOfExport names the deletions under way and the stale locks in an exported file; "" is a stream. Locks
// are compared only with the store, since an export never connects to the cluster.
func WarnOfExport(ctx context.Context, s *session.Session, view backup.ViewOptions, p point.Point,
	file string,
) {
	if file == "" {
		s.Note("not checked for deletions under way or stale locks: that needs --to FILE")
		return
	}
	stored := &keys.Repo{View: backup.ViewOptions{Repo: view.Repo, Identities: view.Identities}}
	at, err := stored.Locate(ctx, p)
	if err != nil {
		s.Note("not checked for deletions under way or stale locks: %v", err)
		return
	}
	deletions := DeletionCheck{View: stored.View, At: point.Point{Timeline: at.Timeline}}
	deletions.Inspect(ctx, file, 0)
	deletions.Warn(ctx, s)
	later := &keys.LaterHistory{Repo: stored, At: at, Scratch: s.SpoolDir, Patience: glance}
	l, err := keys.CompareLeases(ctx, later,
		keys.LeaseOptions{Rebuilt: keys.LeasedIn(ctx, file, at.Revision), Patience: LossPatience})
	if stale := staleLeases(l); len(stale) > 0 {
		noteLeases(s, l, stale, laterState(l, at))
	} else if err = cmp.Or(err, doubtOf(l)); err != nil && ctx.Err() == nil {
		s.Note("not checked whether locks have changed their holder: %.200v", err)
	}
}
