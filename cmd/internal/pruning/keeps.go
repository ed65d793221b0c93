package pruning

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

// Keep stores a person's keep, and returns nil only if the backup exists and no prune will remove it. It
// refuses a keep that the machine that prunes would ignore. It calls waiting if a prune is in the way.
func Keep(ctx context.Context, r *repo.Repo, m *object.Manifest, k retention.Keep, waiting func()) error {
	if err := refuseIgnored(ctx, r, k); err != nil {
		return err
	}
	if err := retention.PutKeep(ctx, r.Documents(), k); err != nil {
		return err
	}
	waiting = sync.OnceFunc(waiting)
	isClear, err := wait.Until(ctx, time.Second, pruneWait, func() (bool, error) {
		removing, err := retention.PrunePlansOf(r).Removing(ctx, m.ID, k.At)
		if removing {
			waiting()
		}
		return !removing, err
	})
	if err != nil {
		return err
	}
	if !isClear {
		return fail.Refused(fmt.Errorf("an unfinished prune may be removing backup %s", m.ID),
			hint.F("repeat the keep once it has ended; to finish an interrupted one: {steward backup prune}"))
	}
	_, err = r.Inspect(ctx, repo.Entry{Timeline: m.Timeline, Revision: m.Database.Revision, ID: m.ID})
	if errors.Is(err, store.NotFound) {
		return fail.New(fail.Wanting, fmt.Errorf("a prune has removed backup %s", m.ID),
			hint.F("withdraw the keep with {steward backup release %s}, and keep another backup", m.ID))
	}
	return err
}

// pruneWait is how long a keep waits for a prune.
const pruneWait = time.Minute

func refuseIgnored(ctx context.Context, r *repo.Repo, k retention.Keep) error {
	again := hint.F("{steward backup keep %s --for %s}", k.ID, lengthOf(k))
	p := r.Trust()
	isOutsider := p.IsOutsider()
	if p != nil && p.RosterKey == (trust.Key{}) && !p.Decided() { // as on a machine with only the store's URL
		_, err := coord.ReadRoster(ctx, r.Documents(), p.RosterKey)
		isOutsider = errors.Is(err, coord.ErrForeignRoster) || errors.Is(err, coord.ErrUnusableRoster)
		if !isOutsider && !errors.Is(err, coord.ErrNoRoster) {
			return err
		}
	}
	if isOutsider {
		return fail.Refused(errors.New("the machines that prune do not trust this one, and would ignore its keep"),
			hint.F("as root on a master: %s", again.Elsewhere()))
	}
	return nil
}

// lengthOf returns the length of a keep in days, rounded up.
func lengthOf(k retention.Keep) string {
	return fmt.Sprintf("%.0fd", math.Ceil(k.Until.Sub(k.At).Hours()/24))
}
