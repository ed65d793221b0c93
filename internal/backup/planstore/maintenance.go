package planstore

import (
	"context"
	"time"

	"etcd-steward/backup/store"
)

// maintenanceTTL is how long a killed program keeps others out.
const maintenanceTTL = 30 * time.Second

// HoldMaintenance takes the lock that operators and daemons share for defragmentations: two at once could
// stop two members at the same moment. The context ends if the lock is lost.
func HoldMaintenance(ctx context.Context, st store.Store, host string) (context.Context, func(), error) {
	return NewLock(st, host, maintenanceTTL).Hold(ctx, "maintenance")
}
