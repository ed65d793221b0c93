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
	"etcd-steward/cmd/steward/internal/fallback"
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

// ReachRepository is Repository within storePatience. The session must not be used again after an error.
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
	choice, err := fallback.Choose(ctx, fallback.Request{
		Copies: StoreNames(s)[1:], Point: at, Options: o,
		Open: func(ctx context.Context, name string) (*repo.Repo, error) {
			return ReachRepository(ctx, InStore(s, name))
		},
		Skipped: func(name string, why error) { s.Note("warning: copy %s cannot be used: %v", name, why) },
	})
	if choice.Copy == "" {
		return err
	}
	if err := SwitchStore(s, choice.Copy); err != nil {
		return err
	}
	problem := "lacks this restore point"
	if s.FirstDown = choice.FirstDown; s.FirstDown {
		problem = "is unreachable"
	}
	s.FellBack = fmt.Sprintf("USING COPY %s (%s), WHICH MAY BE OLDER: its newest data are of %s, %s ago",
		choice.Copy, s.Config.Store, term.Time(choice.Newest), term.Age(time.Since(choice.Newest)))
	s.Note("WARNING: the first store %s: %v", problem, choice.Why)
	s.Note("WARNING: %s", s.FellBack)
	s.Note("to use only the first store, add --store %s", copies.First)
	return nil
}
