package command

import (
	"cmp"
	"context"
	"errors"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/fail"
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
