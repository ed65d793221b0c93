package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// storePatience is how long a store can take to return one small document before another store is used.
const storePatience = 15 * time.Second

// StoreNames returns the names of the first store and of the copies that can stand in for it.
func StoreNames(s *Session) []string {
	names := []string{copies.First}
	for _, cp := range s.Config.Stores().Spares() {
		names = append(names, cp.Name)
	}
	return names
}

// InStore returns a silent session for the store of a name.
func InStore(s *Session, name string) *Session {
	other := s.Silent()
	other.Config = s.Config.Stores().Using(name)
	return other
}

// ReachRepository is repository within storePatience. The session must not be used again after an error.
func ReachRepository(ctx context.Context, s *Session) (*repo.Repo, error) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	r, err := copies.Within(ctx, s.Repository)
	if errors.Is(err, copies.ErrSilent) {
		err = fail.Hint(err, "to wait longer, add --store "+cmp.Or(s.Config.Stores().CopyInUse(), copies.First))
	}
	return r, err
}

// SwitchStore continues the command as if --store had named a copy. The commands that it prints for other
// masters then have that flag.
func SwitchStore(s *Session, name string) error {
	if err := s.Give(&s.Flags.Store, name); err != nil {
		return err
	}
	return s.Reconfigure()
}

// FallBack switches to the newest copy that has a restore point, if the first store is down or lacks it. The
// zero point only needs a backup. Without such a copy, the command reports the problem of the first store.
func FallBack(ctx context.Context, s *Session, at point.Point) error {
	if len(s.Config.Stores().Spares()) == 0 {
		return nil
	}
	var o point.Options
	if !at.Time.IsZero() {
		ids, err := s.IdentitiesOrAsk(ctx)
		if err != nil {
			return err
		}
		s.TypedIdentities, o.Identities = ids, ids // a pipe cannot be read again
	}
	first, why := ReachRepository(ctx, InStore(s, copies.First))
	if why == nil {
		why = locateIn(ctx, first, at, o)
	}
	down := copies.Down(why)
	if ctx.Err() != nil || !down && (first == nil || !copies.Lacks(at, why)) {
		return ctx.Err()
	}
	name, newest := newestCopy(ctx, s, at, o, down)
	if name == "" {
		if down && ctx.Err() == nil {
			return why
		}
		return ctx.Err()
	}
	if err := SwitchStore(s, name); err != nil {
		return err
	}
	problem := "lacks this restore point"
	if s.FirstDown = down; down {
		problem = "is unreachable"
	}
	s.FellBack = fmt.Sprintf("USING COPY %s (%s), WHICH MAY BE OLDER: its newest data are of %s, %s ago",
		name, s.Config.Store, term.Time(newest), term.Age(time.Since(newest)))
	s.Note("WARNING: the first store %s: %v", problem, why)
	s.Note("WARNING: %s", s.FellBack)
	s.Note("to use only the first store, add --store %s", copies.First)
	return nil
}

// locateIn returns why a repository cannot provide a point. For the newest one, any backup will do.
func locateIn(ctx context.Context, r *repo.Repo, at point.Point, o point.Options) error {
	if at.ID != "" || at.Revision != 0 || !at.Time.IsZero() {
		_, err := point.Locate(ctx, r, at, o)
		return err
	}
	c, err := repo.BackupCatalog(ctx, r)
	if err == nil && len(c.Backups()) == 0 {
		err = fmt.Errorf("%w in %s", point.ErrNone, r.Store())
	}
	return err
}

// newestCopy returns the copy with the newest data among those that have a point; "" if none does. If the
// first store is down, a copy without the point is better than none: it names its nearest restore points.
func newestCopy(ctx context.Context, s *Session, at point.Point, o point.Options, down bool) (name string,
	newest time.Time,
) {
	found := false
	for _, cp := range s.Config.Stores().Spares() {
		r, err := ReachRepository(ctx, InStore(s, cp.Name))
		var its time.Time
		if err == nil {
			its, err = copies.Newest(ctx, r)
		}
		if err == nil && its.IsZero() {
			err = fmt.Errorf("%w in %s", point.ErrNone, r.Store())
		}
		if err != nil {
			s.Note("warning: copy %s cannot be used: %v", cp.Name, err)
			continue
		}
		has := locateIn(ctx, r, at, o) == nil
		if has && !found || has == found && (has || down) && its.After(newest) {
			name, newest, found = cp.Name, its, has
		}
	}
	return name, newest
}
