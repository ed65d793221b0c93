package recorder

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/wait"
)

// A watch shows nothing of users, roles and passwords. So the recorder asks for their state with every flush,
// notes in the store where it has changed, and demands a full snapshot.

const (
	// The time between two questions is a flush within these bounds. Each is an entry in etcd's raft log.
	usersEveryMin = 200 * time.Millisecond
	usersEveryMax = time.Minute
	// The pause between two demands doubles from usersPauseMin while the users keep changing.
	usersPauseMin = 10 * time.Second
	usersPauseMax = 15 * time.Minute
)

// usersLog is what is known of a timeline's users.
type usersLog struct {
	// last was seen at a position. It is zero if neither a snapshot nor a member has told.
	last timeline.Users
	at   timeline.Position
	// unstored is the change that the store lacks, and unmet says that no snapshot was demanded for it.
	unstored *timeline.UsersChange
	unmet    bool
}

// measureBy compares with the users of the newest snapshot. A recorder that began without the store has
// asked a member before.
func (u *usersLog) measureBy(snapshot usersLog) {
	if u.last == (timeline.Users{}) {
		*u = snapshot
	} else if snapshot.last != (timeline.Users{}) {
		u.unmet = u.last != snapshot.last
	}
}

// observe takes a member's answer, and reports whether it is news.
func (u *usersLog) observe(now timeline.Users, at timeline.Position) bool {
	before, after := u.last, u.at
	u.last, u.at = now, at
	if now == before {
		return false
	}
	u.unmet = u.unmet || before != timeline.Users{}
	// The first answer is stored too, since it may follow a snapshot that is still under way.
	if now.Follows(timeline.Users{AuthRevision: 1}) {
		change := timeline.UsersChange{Users: now, WasEnabled: now.Enabled, After: after, By: at}
		if earlier := u.unstored; earlier != nil {
			change.After, change.WasEnabled = earlier.After, now.Enabled || earlier.WasEnabled
		}
		u.unstored = &change
	}
	return true
}

// demandPace bounds the snapshots of a cluster that changes its users all day.
type demandPace struct {
	last  time.Time
	pause time.Duration
}

// take reports whether a snapshot may be demanded now.
func (p *demandPace) take(now time.Time) bool {
	switch since := now.Sub(p.last); {
	case since < p.pause:
		return false
	case since > p.pause+usersPauseMax:
		p.pause = 0
	}
	p.last, p.pause = now, min(max(2*p.pause, usersPauseMin), usersPauseMax)
	return true
}

// recordUsers also asks when a segment is closed, whose writes may have followed a change.
func (s *session) recordUsers(ctx context.Context) {
	every := min(max(s.r.o.Flush, usersEveryMin), usersEveryMax)
	for isAdmitted := false; ctx.Err() == nil; {
		isAdmitted = s.askUsers(ctx, isAdmitted)
		s.r.storeUsers(ctx)
		_ = wait.Sleep(ctx, usersEveryMin)
		_ = wait.SleepOrWake(ctx, every-usersEveryMin, s.r.sealed)
	}
}

// askUsers reports whether the member has accepted the recorder's login. If it did before, a refusal proves a
// change: authentication was turned on, or this user was changed.
func (s *session) askUsers(ctx context.Context, wasAdmitted bool) (isAdmitted bool) {
	r := s.r
	ask, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := s.m.cli.AuthStatus(ask)
	refusals := []error{rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed, rpctypes.ErrPermissionDenied}
	isRefused := slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
	r.mu.Lock()
	defer r.mu.Unlock()
	at, now := timeline.Position{Revision: r.tail.have, At: r.o.now().UTC()}, r.known.users.last
	switch {
	case err == nil:
		now = timeline.Users{AuthRevision: resp.AuthRevision, Enabled: resp.Enabled}
		at.Revision = object.Revision(resp.Header.GetRevision())
	case !isRefused || !wasAdmitted:
		if ctx.Err() == nil {
			r.o.Log.Debug("auth revision unknown", "endpoint", s.m.Endpoint, "error", err)
		}
		return wasAdmitted
	case now.Enabled:
		now.AuthRevision++
	default:
		now.Enabled = true
	}
	if r.known.users.observe(now, at) {
		r.notes.add(changelog.Record{
			Kind: changelog.KindAuth, Auth: changelog.Auth{Revision: r.tail.have, Auth: now.AuthRevision},
		})
	}
	return err == nil
}

// storeUsers notes a change in the store, and demands its snapshot. The next call repeats what is left.
func (r *Recorder) storeUsers(ctx context.Context) {
	r.mu.Lock()
	users := &r.known.users
	t, change := r.known.timeline, users.unstored
	if users.unmet && r.usersPace.take(time.Now()) {
		users.unmet = false
		r.demandSnapshot(SignalAuth, 0, "users, roles or permissions changed: only a full snapshot holds them")
	}
	r.mu.Unlock()
	if change == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	if err := timeline.NoteUsers(ctx, r.o.Repo, t, *change); err != nil {
		r.o.Log.Debug("change of users not stored", "error", err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	users.unstored = nil
}
