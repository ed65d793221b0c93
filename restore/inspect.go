package restore

import (
	"context"
	"sync"

	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

// An Inspector reads the db file of the restore point, from the revision first on, before any etcd does and
// before its history is dropped. It cannot fail the restore. The file is proved meanwhile, so its results
// count only once the restore has succeeded.
type Inspector func(ctx context.Context, db string, first revision.Revision)

// inspectedTail is how many revisions of a standby's database are inspected. Reading all would undo its gain.
const inspectedTail = 20_000

// inspectBuilt starts Options.Inspect unless it has run, and returns a function that waits for it.
func (p *Plan) inspectBuilt(ctx context.Context) (wait func()) {
	var first revision.Revision
	if leavesUnread(p.StandbyUse) {
		first = max(0, p.Revision-inspectedTail)
	}
	var wg sync.WaitGroup
	if inspect := p.options.Inspect; inspect != nil && !p.inspected {
		p.inspected = true
		wg.Go(func() { inspect(ctx, datadir.DBPath(p.placement.data.built()), first) })
	}
	return wg.Wait
}
