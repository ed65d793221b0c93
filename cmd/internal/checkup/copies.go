package checkup

import (
	"context"
	"sync"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/backup/replica"
	"etcd-steward/internal/config"
	"etcd-steward/membership/health"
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
				Limit: cp.LagLimit(k.Cluster),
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
	backlog, err := new(replica.Gauge).Measure(ctx, first, second)
	return copies.Lag(backlog), err
}
