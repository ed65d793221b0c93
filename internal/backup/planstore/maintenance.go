package planstore

import (
	"context"
	"fmt"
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
	caps, err := store.Probe(ctx, st, probeKey)
	if err != nil {
		return nil, nil, err
	}
	if caps.Exclusive != store.Yes || caps.CompareAndSwap != store.Yes {
		return nil, nil, fail.Refused(fmt.Errorf("%s has no conditional writes, and so no lock", st),
			hint.F("run this from a timer on one machine instead: {steward defrag}"))
	}
	return NewLock(st, host, maintenanceTTL).Hold(ctx, "maintenance")
}
