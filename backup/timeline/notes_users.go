package timeline

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// Users identifies a cluster's users, roles and passwords, and whether they are asked for.
type Users struct {
	AuthRevision uint64 `json:"auth_revision"`
	Enabled      bool   `json:"auth_enabled"`
}

// UsersOf returns those of a snapshot.
func UsersOf(m *object.Manifest) Users {
	return Users{m.Database.AuthRevision, m.Database.AuthEnabled}
}

// Follows reports whether u is a later state than o. etcd counts every change in its auth revision, except
// that authentication is turned on.
func (u Users) Follows(o Users) bool {
	return u.AuthRevision > o.AuthRevision || u.AuthRevision == o.AuthRevision && u.Enabled && !o.Enabled
}

// A Position is a cluster's newest revision at a time.
type Position struct {
	Revision object.Revision `json:"revision"`
	At       time.Time       `json:"at"`
}

// PositionOf returns where a snapshot had its users. It is zero for one that was made from the log, whose
// users are those of an earlier time.
func PositionOf(m *object.Manifest) Position {
	if m.MadeFrom != nil {
		return Position{}
	}
	return Position{m.Database.Revision, m.ID.Time()}
}

// A UsersChange is one or more changes that led to Users, after one position and by another.
type UsersChange struct {
	Users
	// WasEnabled means that authentication was seen to be on after any of them.
	WasEnabled bool     `json:"was_enabled"`
	After      Position `json:"after"`
	By         Position `json:"by"`
}

// WithUsersChange adds a change to sorted ones, unless one of them includes it.
func WithUsersChange(all []UsersChange, c UsersChange) []UsersChange {
	i := slices.IndexFunc(all, func(o UsersChange) bool { return !c.Follows(o.Users) })
	switch {
	case i < 0:
		return append(all, c)
	case all[i].Users == c.Users, all[i].After.At.Before(c.By.At):
		return all
	}
	return slices.Insert(all, i, c)
}

// usersMax bounds a usersNote, which a cluster that changes its users all day rewrites with every flush.
const usersMax = 64

// usersNote has the changes of users that a timeline's recorders have seen, oldest first.
type usersNote struct {
	Changes []UsersChange `json:"changes"`
}

// add keeps every change, but joins the two that span the least time if there are too many.
func (n *usersNote) add(c UsersChange) (isNew bool) {
	if len(n.Changes) > 0 {
		last := n.Changes[len(n.Changes)-1]
		if !c.Follows(last.Users) {
			return false
		}
		if last.By.Revision >= c.After.Revision && last.By.At.After(c.After.At) {
			c.After = last.By
		}
	}
	all := append(n.Changes, c)
	if len(all) > usersMax {
		span := func(i int) time.Duration { return all[i+1].By.At.Sub(all[i].After.At) }
		least := 0
		for i := range len(all) - 1 {
			if span(i) < span(least) {
				least = i
			}
		}
		all[least+1].After = all[least].After
		all[least+1].WasEnabled = all[least+1].WasEnabled || all[least].WasEnabled
		all = slices.Delete(all, least, least+1)
	}
	n.Changes = all
	return true
}

// NoteUsers adds a change of users to a timeline, unless another recorder has noted it.
func NoteUsers(ctx context.Context, r *repo.Repo, t object.Timeline, c UsersChange) (err error) {
	var note usersNote
	if note.Changes, err = UsersChanges(ctx, r, t); err != nil || !note.add(c) {
		return err
	}
	return putNote(ctx, r, noteKey(t, usersKind), usersKind, note)
}

// UsersChanges returns the changes of users that a trusted host has noted on a timeline, oldest first.
func UsersChanges(ctx context.Context, r *repo.Repo, t object.Timeline) ([]UsersChange, error) {
	note, _, err := getSigned[usersNote](ctx, &History{repo: r}, noteKey(t, usersKind), usersKind)
	return cmp.Or(note, new(usersNote)).Changes, err
}

// MarkedUsers returns the auth revision in a timeline's mark, if a trusted host has written that. It is all
// that a recorder up to 0.7.0 has stored of a change.
func MarkedUsers(ctx context.Context, r *repo.Repo, t object.Timeline) (Users, error) {
	mark, err := (&History{repo: r}).readMark(ctx, t)
	return Users{AuthRevision: mark.AuthRevision}, err
}
