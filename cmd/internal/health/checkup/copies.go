package checkup

import (
	"context"
	"errors"
	"sync"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fail"
)

// copies compares each copy with the first store. If that cannot be opened, backup reports it.
func (k *Checkup) copies(ctx context.Context) []health.Copy {
	spares := k.Config.Stores().Spares()
	if len(spares) == 0 {
		return nil
	}
	first, err := copies.Within(ctx, k.Repo)
	if err != nil {
		return nil
	}
	all := make([]health.Copy, len(spares))
	var wg sync.WaitGroup
	for i, cp := range spares {
		wg.Go(func() {
			lag, err := copies.Within(ctx, func(ctx context.Context) (copies.Lag, error) {
				return measure(ctx, first, cp)
			})
			all[i] = health.Copy{
				Name: cp.Name, Store: cp.Store, Err: err, Waiting: lag.Waiting, Since: lag.Since,
				Limit: cp.LagLimit(k.Cluster), Break: BreakOf(err),
			}
		})
	}
	wg.Wait()
	return all
}

func measure(ctx context.Context, first *repo.Repo, cp config.Copy) (copies.Lag, error) {
	sc, err := cp.StoreConfig()
	if err != nil {
		return copies.Lag{}, err
	}
	second, err := copies.Open(ctx, sc, first.Cluster(), nil) // only names are read
	if err != nil {
		return copies.Lag{}, err
	}
	return MeasureCopy(ctx, new(copies.Gauge), first, second)
}

// A copyBreak is the error for a copy that the first store does not continue.
type copyBreak struct{ timeline.Break }

func (b copyBreak) Error() string { return describeBreak(b.Break) }

// BreakOf returns the break in history that an error of MeasureCopy stands for; "" if it is none.
func BreakOf(err error) string {
	b, ok := errors.AsType[copyBreak](err)
	if !ok {
		return ""
	}
	return b.Error()
}

// MeasureCopy returns how far a copy lags. If it has another repository, the first store may have been lost
// together with etcd's data, which only the copy can show. So the two are compared as a restore would.
func MeasureCopy(ctx context.Context, g *copies.Gauge, first, second *repo.Repo) (copies.Lag, error) {
	backlog, refusal := g.Measure(ctx, first, second)
	if fail.ExitCode(refusal) != fail.Unsafe {
		return copies.Lag(backlog), refusal
	}
	c, err := compareStores(ctx, first, second.Trusting(first.Trust()))
	if err != nil || c.Cause == "" {
		return copies.Lag{}, refusal // which is a finding too
	}
	return copies.Lag{}, copyBreak{c.Break}
}

func compareStores(ctx context.Context, first, second *repo.Repo) (timeline.CopyComparison, error) {
	var both [2]*timeline.Inventory
	for i, r := range []*repo.Repo{first, second} {
		c, err := copies.OutlineCatalog(ctx, r) // a copy's change log can be very long
		if err == nil {
			both[i], err = timeline.InventoryOf(ctx, r, c)
		}
		if err != nil {
			return timeline.CopyComparison{}, err
		}
	}
	return both[0].Compare(ctx, both[1])
}
