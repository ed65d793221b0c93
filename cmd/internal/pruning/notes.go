package pruning

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	appliedKey = object.CoordinationPrefix + "retention/applied.json"
	deniedKey  = object.CoordinationPrefix + "retention/denied.json"
	unnamedKey = object.CoordinationPrefix + "retention/unnamed.json" // prune.host is needed
	noteKind   = "retention"
	noteFormat = 1
)

// A note says when a prune last applied its policy, or was denied. It is not signed, since masters need not
// know the machine that prunes. It decides about a warning, never about a removal.
type note struct {
	At time.Time `json:"at"`
}

// NoteDenied records that a daemon's keys cannot delete. Check reports that until another machine prunes.
func NoteDenied(ctx context.Context, r *repo.Repo, now time.Time) { putNote(ctx, r, deniedKey, now) }

// WasDenied reports whether a daemon's keys were ever found unable to delete, as on a hardened cluster.
func WasDenied(ctx context.Context, r *repo.Repo) bool {
	at, _ := readNote(ctx, r, deniedKey, time.Now()) // it decides only about a warning
	return !at.IsZero()
}

// putNote ignores errors: a full store must still be pruned, and without notes Check judges by the listing.
func putNote(ctx context.Context, r *repo.Repo, key string, now time.Time) {
	if doc, err := object.Seal(noteKind, noteFormat, note{At: now.UTC()}); err == nil {
		_, _ = r.Documents().Write(ctx, key, doc, store.PutOptions{})
	}
}

// readNote returns the time of a note; zero if it is missing, damaged or dated in the future.
func readNote(ctx context.Context, r *repo.Repo, key string, now time.Time) (time.Time, error) {
	doc, err := r.Documents().Read(ctx, key)
	if err != nil && !object.Unusable(err) {
		return time.Time{}, fmt.Errorf("read %s: %w", key, err)
	}
	var n note
	if object.Unseal(noteKind, noteFormat, doc, &n) == nil && !n.At.After(now.Add(object.SkewMax)) {
		return n.At, nil
	}
	return time.Time{}, nil
}
