package point

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// OlderUsersError says that users, roles or passwords were changed between a point's snapshot and the point.
// The change log lacks them, so a restore brings the older ones back. Its exit code is fail.Unsafe. To
// continue, repeat the call with a [UsersConsent].
type OlderUsersError struct {
	Snapshot object.SnapshotID
	// Seen is when a recorder or a snapshot showed the change; zero if that is unknown.
	Seen time.Time
	// Unprotected means that authentication was turned on, and is off in the snapshot.
	Unprotected bool
	// needsConsent is false if authentication was never on, or the change may well have followed the point.
	needsConsent bool
}

func (e *OlderUsersError) Error() string {
	when := "after snapshot " + string(e.Snapshot)
	if !e.Seen.IsZero() {
		when += ", by " + term.Time(e.Seen)
	}
	if e.Unprotected {
		return fmt.Sprintf("authentication was turned on %s: restored to this point, etcd asks for no password", when)
	}
	return fmt.Sprintf("users, roles or passwords were changed %s: this restore point may have the older ones", when)
}

// A UsersConsent returns nil if a restore may bring older users back, and otherwise that restore's error.
type UsersConsent func(context.Context, *OlderUsersError) error

// AcceptOlderUsers is the consent of a caller that has decided, or whose result serves no clients.
func AcceptOlderUsers(context.Context, *OlderUsersError) error { return nil }

// RefuseOlderUsers is the default.
func RefuseOlderUsers(_ context.Context, e *OlderUsersError) error {
	return fail.Refused(e, "to restore all the same, add --accept-older-users, and then repeat the change in etcd")
}

// AskForUsers gets the consent that a restore of the point needs, as Choose does.
func (l *Located) AskForUsers(ctx context.Context, consent UsersConsent) error {
	switch {
	case l.OlderUsers == nil || !l.OlderUsers.needsConsent:
		return nil
	case consent == nil:
		return RefuseOlderUsers(ctx, l.OlderUsers)
	}
	return consent(ctx, l.OlderUsers)
}

// compareUsers sets OlderUsers, with a note.
func (l *Located) compareUsers(ctx context.Context, inv *timeline.Inventory, recorded []coord.Recorded,
) error {
	i := slices.IndexFunc(recorded, func(m coord.Recorded) bool { return m.Timeline == l.Timeline })
	isSnapshotAlone := l.asked.ID != "" && l.asked.Revision == 0 && l.Snapshot.MadeFrom == nil
	if i < 0 && len(l.segments) == 0 && l.unlocking.locked == "" || isSnapshotAlone {
		return nil
	}
	later, err := l.laterUsers(ctx, inv)
	if err != nil {
		return fmt.Errorf("read the changes of users: %w", err)
	}
	own, older := timeline.UsersOf(l.Snapshot), &OlderUsersError{Snapshot: l.Snapshot.ID}
	switch {
	case len(later) > 0 && l.mayFollow(later[0]):
		older.Seen = later[0].By.At
		on := slices.IndexFunc(later, func(c timeline.UsersChange) bool { return c.WasEnabled })
		older.needsConsent = own.Enabled || on >= 0
		older.Unprotected = !own.Enabled && on >= 0 && l.mayFollow(later[on])
	case len(later) > 0, i < 0, recorded[i].AuthRevision <= own.AuthRevision:
		return nil
	default: // the mark does not say when
		marked, err := timeline.MarkedUsers(ctx, l.repo, l.Timeline)
		isLast := l.Revision == l.Top && l.asked.Time.IsZero()
		if err != nil || !marked.Follows(own) || !isLast && !l.Rebuilt() {
			return err
		}
		older.needsConsent = own.Enabled && isLast
	}
	l.OlderUsers, l.Notes = older, append(l.Notes, older.Error())
	return nil
}

// laterUsers returns the changes of users that the point's snapshot lacks, oldest first. Recorders note those
// that they see. Two snapshots show the others.
func (l *Located) laterUsers(ctx context.Context, inv *timeline.Inventory) ([]timeline.UsersChange, error) {
	noted, err := inv.UsersChanges(ctx, l.Timeline)
	if err != nil {
		return nil, err
	}
	users, seen := timeline.UsersOf(l.Snapshot), timeline.PositionOf(l.Snapshot)
	isHeld := func(c timeline.UsersChange) bool { return !c.Follows(users) }
	later := slices.DeleteFunc(slices.Clone(noted), isHeld)
	backups, err := inv.Read(ctx, slices.DeleteFunc(inv.On(l.Timeline), func(e repo.Entry) bool {
		// A snapshot as it was taken is right for its revision, unless another one of that revision differs.
		return e.ID <= l.Snapshot.ID || !l.Rebuilt() && seen.Revision != 0 && e.Revision != l.Revision
	})...)
	if err != nil {
		return nil, err
	}
	for _, b := range backups {
		m := b.Manifest
		if b.Problem != nil || m.MadeFrom != nil {
			continue
		}
		c := timeline.UsersChange{Users: timeline.UsersOf(m), After: seen, By: timeline.PositionOf(m)}
		c.WasEnabled, seen = c.Enabled, c.By
		if !isHeld(c) {
			users, later = c.Users, timeline.WithUsersChange(later, c)
		}
	}
	return later, nil
}

// mayFollow reports whether the cluster may have had a change of users at the point.
func (l *Located) mayFollow(c timeline.UsersChange) bool {
	switch {
	case l.Revision != c.After.Revision:
		return l.Revision > c.After.Revision
	case !l.asked.Time.IsZero():
		return l.asked.Time.After(c.After.At)
	}
	return l.Revision == c.By.Revision || l.Revision == l.Top // no key has changed since
}
