package planstore

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// maintenanceTTL is how long a killed program keeps others out.
const maintenanceTTL = 30 * time.Second

// HoldMaintenance takes the lock that operators and daemons share for defragmentations: two at once could
// stop two members at the same moment. The context ends if the lock is lost.
func HoldMaintenance(ctx context.Context, st store.Store, host string) (context.Context, func(), error) {
	err := checkLocks(ctx, st)
	if errors.Is(err, errNoConditions) {
		err = fail.Refused(err, hint.F("run this from a timer on one machine instead: {steward defrag}"))
	}
	if err != nil {
		return nil, nil, err
	}
	return NewLock(st, host, maintenanceTTL).Hold(ctx, "maintenance")
}
