package pruning

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/lease"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/internal/backup/keep"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// Releases up to 0.5.0 remove kept backups, and store no version. So later ones leave notes: keepsKey after a
// prune, and daemonKey when a daemon has started.
const keepsKey = object.CoordinationPrefix + "retention/keeps.json"

func daemonKey(host string) string {
	return object.CoordinationPrefix + "retention/keeps/" + host + ".json"
}

// NoteDaemon records that the prunes of a host's daemon honour keeps.
func NoteDaemon(ctx context.Context, r *repo.Repo, host string) {
	putNote(ctx, r, daemonKey(host), time.Now())
}

// CheckKeeps returns why a prune may remove a kept backup; nil if the last prune honoured keeps, and so does
// every daemon that may run the next one.
func CheckKeeps(ctx context.Context, r *repo.Repo, now time.Time) error {
	last, errLast := readNote(ctx, r, appliedKey, now)
	honoured, errHonoured := readNote(ctx, r, keepsKey, now)
	daemons, _, errDaemons := r.Marks().Findings(ctx)
	if err := errors.Join(errLast, errHonoured, errDaemons); err != nil {
		return fmt.Errorf("cannot tell which steward prunes: %w", err)
	}
	hardened := WasDenied(ctx, r)
	for _, d := range daemons {
		isMaster := d.Records || d.BackupMaxAge > 0
		if at, _ := readNote(ctx, r, daemonKey(d.Host), now); at.IsZero() && (!hardened || !isMaster) {
			return fmt.Errorf("%s may prune, and its stewardd seems to be older", d.Host)
		}
	}
	id, _ := r.Identity()
	switch {
	case last.IsZero() && len(daemons) > 0 && now.Sub(id.Created) < retention.PruneGap: // none was due yet
	case now.Sub(last) > retention.PruneGap:
		return errors.New("cannot tell which steward prunes: the store notes no prune in the last eight days")
	case last.After(honoured):
		return fmt.Errorf("the prune of %s was that of an older steward", term.Time(last))
	}
	return nil
}

// AwaitRemoval returns once no prune can still be removing a backup whose keeps it has listed before this
// call. A prune lists them just before each removal, so a longer prune need not end.
func AwaitRemoval(ctx context.Context, r *repo.Repo, say func()) error {
	const longestRemoval = time.Minute
	say = sync.OnceFunc(say)
	_, err := wait.Until(ctx, time.Second, longestRemoval, func() (bool, error) {
		held, err := lease.Peek(ctx, r.Store(), keep.PruneLease)
		if err != nil || held.Until.Before(time.Now()) {
			return true, err
		}
		say()
		return false, nil
	})
	return err
}
