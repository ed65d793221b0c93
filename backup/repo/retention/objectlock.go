package retention

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// LockedUntil returns when an object's lock ends; zero if the object has none that still counts.
func LockedUntil(ctx context.Context, s store.Store, key string, now time.Time) (time.Time, error) {
	info, err := s.Head(ctx, key)
	// A janitor cannot read data. The store's Delete checks the lock.
	if errors.Is(err, store.NotFound) || errors.Is(err, store.Denied) {
		return time.Time{}, nil
	}
	if err != nil || !info.RetainUntil.After(now.Add(-object.SkewMax)) {
		return time.Time{}, err
	}
	return info.RetainUntil, nil
}
