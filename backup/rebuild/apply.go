package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
)

// applier brings one file to the target.
type applier struct {
	edit   *dbfile.Edit
	opts   Options
	segs   []Segment
	res    Result
	leases leases
	stored []dbfile.Lease // the snapshot's
	events timeline.Succession
	// next is what Advance keeps beside the result; nil in other rebuilds.
	next *Checkpoint
}

// applySegments brings the file's records to the target, as far as the segments reach.
func (a *applier) applySegments(ctx context.Context) error {
	if err := a.returnToCheckpoint(ctx); err != nil {
		return err
	}
	if err := a.prepare(ctx); err != nil {
		return err
	}
	a.resume()
	return readSegments(ctx, a.segs, changelog.IndexQuestion{}, a.applyRecord, func(Segment) error {
		a.reportProgress()
		return contradiction(a.edit.EndSegment())
	})
}

// prepare rewinds a file that is beyond the target, and decides which segments are needed.
func (a *applier) prepare(ctx context.Context) (err error) {
	target := a.opts.Target
	a.res.Revision = target
	a.res.Snapshot, a.res.CompactRevision = a.edit.Revisions()
	switch {
	case target < 1:
		return fmt.Errorf("invalid revision %d", target)
	case target < a.res.CompactRevision:
		return fmt.Errorf("%w: the snapshot's history was compacted at revision %d", damage.ErrMissingRevisions,
			a.res.CompactRevision)
	}
	if a.segs, err = needed(a.opts.Segments, a.res.Snapshot, target); err != nil {
		return err
	}
	a.stored, err = a.edit.Leases()
	if err != nil {
		return err
	}
	a.leases = newLeases(a.stored, a.res.Snapshot, target)
	if a.res.Snapshot <= target {
		return nil
	}
	if a.leases.undone, err = a.edit.TouchedAbove(ctx, target); err != nil {
		return err
	}
	a.res.Removed, err = a.edit.Rewind(ctx, target)
	return err
}

// progressEvery is how many events are applied between two calls of Options.Progress.
const progressEvery = 1 << 12

// applyRecord applies one record, or notes one that is not an event.
func (a *applier) applyRecord(r *changelog.Record) error {
	switch r.Kind {
	case changelog.KindEvent:
		return a.applyEvent(r.Event)
	case changelog.KindTime:
		a.res.When.addMark(r.Time, a.opts.Target)
		if a.next != nil {
			a.next.LastMark = r.Time.Time
		}
	case changelog.KindLeases:
		a.addLeases(r.Leases)
	case changelog.KindProof:
		if r.Proof.Revision > a.opts.Target || r.Proof.CompactRevision < a.res.CompactRevision {
			return nil
		}
		a.res.Proofs = append(a.res.Proofs, r.Proof)
		if len(a.res.Proofs) > 2*proofsMax {
			a.res.Proofs = newestProofs(a.res.Proofs)
		}
	}
	return nil
}

func (a *applier) applyEvent(ev revision.Record) error {
	if ev.Revision > a.opts.Target {
		return nil
	}
	written, err := a.edit.Put(ev)
	if err != nil || !written {
		return contradiction(err)
	}
	kv, err := revision.ParseKeyValue(ev.Value)
	if err != nil {
		return err
	}
	a.events.Add(ev, kv)
	if kv.Lease != 0 {
		a.leases.used[kv.Lease] = true
	}
	if a.res.Applied++; a.res.Applied%progressEvery == 0 {
		a.reportProgress()
	}
	return nil
}

func (a *applier) reportProgress() {
	if a.opts.Progress != nil {
		rev, _ := a.edit.Revisions()
		a.opts.Progress(a.res.Applied, rev)
	}
}

// contradiction makes the error of a record that does not fit an damage.ErrContradiction.
func contradiction(err error) error {
	if _, ok := errors.AsType[*dbfile.RecordError](err); ok {
		return fmt.Errorf("%w: %w", damage.ErrContradiction, err)
	}
	return err
}

// proofsMax bounds what a log full of proofs costs.
const proofsMax = 1024

// finish checks that the target was reached, writes the leases, and closes the file.
func (a *applier) finish(ctx context.Context) error {
	if got, _ := a.edit.Revisions(); got != a.opts.Target {
		return fmt.Errorf("%w: %d to %d", damage.ErrMissingRevisions, got+1, a.opts.Target)
	}
	a.res.Proofs = newestProofs(a.res.Proofs)
	if err := a.leases.addUsed(ctx, a.edit); err != nil {
		return err
	}
	if len(a.leases.unknown()) > 0 {
		a.readLaterLeases(ctx)
	}
	a.res.Assumed = a.leases.unknown()
	return a.writeLeases()
}

// writeLeases writes the leases, and closes the file.
func (a *applier) writeLeases() error {
	set := a.leases.restored()
	a.res.Leases = len(set)
	if err := a.edit.SetLeases(set); err != nil {
		return err
	}
	return a.edit.Finish()
}

// laterMax is how many segments after the target are read for leases: a recorder asks for a lease within
// seconds of the first key that is attached to it.
const laterMax = 2

// readLaterLeases reads the TTLs of leases from the segments after the target. A segment that cannot be read
// is not part of the restore point: then a TTL is assumed.
func (a *applier) readLaterLeases(ctx context.Context) {
	n := 0
	for _, s := range a.opts.Segments {
		if s.First <= a.opts.Target {
			continue
		}
		if n++; n > laterMax {
			return
		}
		later := map[int64]int64{}
		err := eachRecord(ctx, s, func(r *changelog.Record) error {
			if r.Kind == changelog.KindLeases {
				addTTLs(later, r.Leases)
			}
			return nil
		})
		if err != nil {
			return
		}
		maps.Copy(a.leases.later, later)
	}
}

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
