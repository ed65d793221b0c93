package restore

import (
	"context"
	"sync"

	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

// An Inspector reads a finished db file, from the revision first on, before any etcd does. It cannot fail the
// restore. The file is proved meanwhile, so its results count only once the restore has succeeded.
type Inspector func(ctx context.Context, db string, first revision.Revision)

// inspectedTail is how many revisions of a standby's database are inspected. Reading all would undo its gain.
const inspectedTail = 20_000

// inspectBuilt starts Options.Inspect, and returns a function that waits for it.
func (p *Plan) inspectBuilt(ctx context.Context) (wait func()) {
	var first revision.Revision
	if leavesUnread(p.StandbyUse) {
		first = max(0, p.Revision-inspectedTail)
	}
	var wg sync.WaitGroup
	if inspect := p.options.Inspect; inspect != nil {
		wg.Go(func() { inspect(ctx, datadir.DBPath(p.placement.data.built()), first) })
	}
	return wg.Wait
}
