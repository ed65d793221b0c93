package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
)

// lazyRecords is how many earlier records a lazy edit compares its events with.
const lazyRecords = 4096

// checkSuccession checks that the events in the finished file follow from the state before them.
func (a *applier) checkSuccession(ctx context.Context) error {
	return dbfile.Read(a.opts.Path, func(f *dbfile.File) error {
		switch from := a.opts.From; {
		case a.opts.Edit.Lazy:
			return a.events.Finish(ctx, f, lazyRecords)
		case from != nil: // lazy edits have appended the earlier events
			return timeline.CheckSuccession(ctx, f, from.Snapshot, a.opts.Target)
		}
		return a.events.Finish(ctx, f, timeline.AllRecords)
	})
}

// checkResult reads the finished file for the newest proof, the succession of its events, and the leases of
// its keys. Each can take the whole file, so they run at once.
func (a *applier) checkResult(ctx context.Context) error {
	var wg sync.WaitGroup
	var unproven, mixed error
	if n := len(a.res.Proofs); n > 0 && !a.opts.NoProof {
		a.res.Proof = &a.res.Proofs[n-1]
		wg.Go(func() { unproven = Prove(ctx, a.opts.Path, a.res.Proofs[n-1:]) })
	}
	wg.Go(func() { mixed = a.checkSuccession(ctx) })
	revived, err := a.reviveLeases(ctx)
	wg.Wait()
	if mixed != nil && unproven != nil {
		return fmt.Errorf("%w; %w", mixed, unproven)
	}
	err = cmp.Or(mixed, unproven, err)
	if err != nil || !revived {
		return err
	}
	a.edit, err = dbfile.OpenEdit(ctx, a.opts.Path, a.opts.Edit)
	if err != nil {
		return err
	}
	defer a.edit.Abort()
	return a.writeLeases()
}

// reviveLeases takes back the snapshot's leases that a list has dropped, if keys are still attached to them.
// Earlier releases dated a list with the revision of the log, which lags while a recorder catches up.
func (a *applier) reviveLeases(ctx context.Context) (revived bool, err error) {
	dropped := map[int64]int64{}
	for _, l := range a.stored {
		if _, kept := a.leases.known[l.ID]; !kept {
			dropped[l.ID] = l.TTL
		}
	}
	if len(dropped) == 0 || a.opts.LeasesDated {
		return false, nil
	}
	err = dbfile.Read(a.opts.Path, func(f *dbfile.File) error {
		return f.Current(ctx, a.opts.Target, func(_ []byte, r revision.Record) error {
			kv, err := revision.ParseKeyValue(r.Value)
			if ttl, attached := dropped[kv.Lease]; attached {
				a.leases.known[kv.Lease], revived = ttl, true
			}
			return err
		})
	})
	return revived, err
}
