package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ExecuteOptions are the options of Execute.
type ExecuteOptions struct {
	Now time.Time // against which locks are compared; zero means time.Now
	// BegunOnly finishes only the removals that an interrupted prune has begun: the manifest is deleted, the
	// data is not. The current policy decides about the others.
	BegunOnly bool
	// Report is called after each removal, if set.
	Report func(Removed)
	// ReportSegment, if set, is called after each segment, by one goroutine at a time.
	ReportSegment func()
	// Unstored executes a plan that did not fit into a full store. It is stored afterwards, if possible.
	Unstored bool
}

// Removed is the result of one removal.
type Removed struct {
	ID    object.SnapshotID `json:"id"`
	Bytes int64             `json:"bytes"`
	// Gone is set if none of its objects remains (in a bucket with versions, no current one).
	Gone bool `json:"gone"`
	// LockedUntil is when its Object Lock ends, and Kept why it was not removed.
	LockedUntil time.Time `json:"locked_until,omitzero"`
	Kept        string    `json:"kept,omitempty"`
}

// Pruned is the result of a plan. It is stored to mark the plan as finished.
type Pruned struct {
	Plan     string    `json:"plan"`
	Finished time.Time `json:"finished"`
	Gone     int       `json:"gone"`
	Bytes    int64     `json:"bytes"`
	// Segments is the result for the change log.
	Segments SegmentsRemoved `json:"segments,omitzero"`
	// Kits is the number of removed node kits, which Bytes includes.
	Kits int `json:"kits,omitempty"`
	// Left are the backups that were not removed.
	Left []Removed `json:"left,omitempty"`
}

// Execute removes a plan's backups: first the manifest, then the data, then the verified mark and the ended
// keeps. It stops at the first error other than a lock, and can be called again to finish the plan. It
// refuses (fail.Unsafe) to remove backups if none of those that the plan keeps exists.
func (ps PrunePlans) Execute(ctx context.Context, p *PrunePlan, o ExecuteOptions) (Pruned, error) {
	out := Pruned{Plan: p.ID}
	if o.Now.IsZero() {
		o.Now = time.Now()
	}
	if !o.Unstored {
		if err := ps.storedAs(ctx, p); err != nil {
			return out, fmt.Errorf("execute prune plan %s: %w", p.ID, err)
		}
	}
	if err := ps.anchored(ctx, p); err != nil {
		return out, err
	}
	for _, rm := range p.Remove {
		if o.Unstored && out.Gone > 0 { // see Removing; the space that a keep needs may now be free
			err := ps.Put(ctx, p)
			o.Unstored = err != nil && !errors.Is(err, store.Exists)
		}
		res, err := ps.remove(ctx, rm, o)
		if err != nil {
			return out, fmt.Errorf("execute prune plan %s: remove backup %s: %w", p.ID, rm.ID, err)
		}
		if res.Gone {
			out.Gone++
			out.Bytes += res.Bytes
		} else {
			out.Left = append(out.Left, res)
		}
		if o.Report != nil {
			o.Report(res)
		}
	}
	if !o.BegunOnly {
		var err error
		if out.Segments, err = ps.removeSegments(ctx, p, o); err != nil {
			return out, fmt.Errorf("execute prune plan %s: remove segments: %w", p.ID, err)
		}
		n, size, err := ps.removeKits(ctx, p, o)
		if err != nil {
			return out, fmt.Errorf("execute prune plan %s: remove node kits: %w", p.ID, err)
		}
		out.Kits, out.Bytes = n, out.Bytes+size
	}
	out.Finished = o.Now.UTC()
	return out, ps.finish(ctx, p, out, o.Unstored)
}

// finish marks a plan as finished. Without the mark, as in a full store, the next prune finds nothing left to
// do.
func (ps PrunePlans) finish(ctx context.Context, p *PrunePlan, out Pruned, unstored bool) error {
	if unstored {
		err := ps.Put(ctx, p)
		if errors.Is(err, store.NoSpace) || errors.Is(err, store.Denied) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	doc, err := object.Seal("pruned", planFormat, out)
	if err == nil {
		_, err = ps.docs.Write(ctx, prunedKey(p.ID), doc, store.PutOptions{})
	}
	// a full bucket may also return Denied
	if err != nil && !errors.Is(err, store.NoSpace) && !errors.Is(err, store.Denied) {
		return fmt.Errorf("mark prune plan %s as finished: %w", p.ID, err)
	}
	return nil
}

// anchorTries bounds how many kept backups are checked.
const anchorTries = 5

// anchored checks that a backup remains, by reading its manifest.
func (ps PrunePlans) anchored(ctx context.Context, p *PrunePlan) error {
	if len(p.Segments)+len(p.Kits) == 0 && !slices.ContainsFunc(p.Remove, Removal.hasManifest) {
		return nil
	}
	reason := errors.New("it keeps none")
	for i := len(p.Keep) - 1; i >= max(0, len(p.Keep)-anchorTries); i-- {
		k := p.Keep[i]
		_, err := ps.repo.Inspect(ctx, repo.Entry{Timeline: k.Timeline, Revision: k.Revision, ID: k.ID})
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		reason = err
	}
	return fail.Refused(fmt.Errorf("execute prune plan %s: none of the backups that it keeps exists: %w",
		p.ID, reason), hint.F("nothing was removed; check the backups: {steward backup verify}"))
}

func (ps PrunePlans) remove(ctx context.Context, rm Removal, o ExecuteOptions) (Removed, error) {
	res := Removed{ID: rm.ID, Bytes: rm.Bytes}
	proceed, err := ps.mayRemove(ctx, rm, o, &res)
	if err != nil || !proceed {
		return res, err
	}
	// A person may have kept the backup since the plan was made. A later keep sees the plan: see Removing.
	keeps, err := ListKeeps(ctx, ps.docs, rm.ID)
	if err != nil {
		return res, err
	}
	if until := keeps.Ends(ps.docs)[rm.ID]; until.After(o.Now) {
		res.Kept = "kept until " + until.UTC().Format(time.DateOnly)
		return res, nil
	}
	for _, key := range rm.Keys {
		if deleted, err := ps.deleteUnlocked(ctx, key, &res); err != nil || !deleted {
			return res, err
		}
	}
	err = cmp.Or(ps.docs.Store.Delete(ctx, coord.VerifiedKey(rm.ID)), keeps.Delete(ctx, ps.docs))
	if err != nil && !errors.Is(err, store.Locked) {
		return res, err
	}
	res.Gone = true
	return res, nil
}

// deleteUnlocked deletes an object, unless the store refuses because of a lock.
func (ps PrunePlans) deleteUnlocked(ctx context.Context, key string, res *Removed) (bool, error) {
	err := ps.docs.Store.Delete(ctx, key)
	if !errors.Is(err, store.Locked) {
		return err == nil, err
	}
	info, _ := ps.docs.Store.Head(ctx, key)
	res.LockedUntil, res.Kept = info.RetainUntil, "locked by the store"
	return false, nil
}

// RemovalObstacle returns why a backup whose manifest is read with this error is never removed; "" if it can
// be. Such a manifest may state a lock.
func RemovalObstacle(err error) string {
	switch {
	case errors.Is(err, object.ErrNewerFormat):
		return "written by a newer program"
	case errors.Is(err, store.Unreadable):
		return "its manifest is unreadable"
	case errors.Is(err, object.ErrDamaged):
		return "its manifest is damaged"
	}
	return ""
}

// mayRemove checks the current state. In a bucket with versions, the deletion of a locked object succeeds but
// only hides it, so the locks in the manifest and of the object are checked first.
func (ps PrunePlans) mayRemove(ctx context.Context, rm Removal, o ExecuteOptions, res *Removed,
) (bool, error) {
	e := repo.Entry{Timeline: rm.Timeline, Revision: rm.Revision, ID: rm.ID}
	m, err := repo.ReadManifest(ctx, ps.repo, e)
	switch {
	case errors.Is(err, store.NotFound): // the removal had begun, or this is an abandoned upload
		return ps.unlocked(ctx, rm.Keys[len(rm.Keys)-1], o.Now, res)
	case RemovalObstacle(err) != "":
		res.Kept = RemovalObstacle(err)
		return false, nil
	case err != nil:
		return false, err
	case !rm.hasManifest():
		res.Kept = "the upload was finished in the meantime: it is a backup"
		return false, nil
	case o.BegunOnly:
		res.Kept = "its removal had not begun when the prune was interrupted"
		return false, nil
	case m.RetainUntil.After(o.Now.Add(-object.SkewMax)): // this clock may be ahead of the store's
		res.LockedUntil, res.Kept = m.RetainUntil, "locked by the store"
		return false, nil
	}
	for _, key := range rm.Keys {
		if ok, err := ps.unlocked(ctx, key, o.Now, res); err != nil || !ok {
			return false, err
		}
	}
	return true, nil
}

func (ps PrunePlans) unlocked(ctx context.Context, key string, now time.Time, res *Removed) (bool, error) {
	until, err := LockedUntil(ctx, ps.docs.Store, key, now)
	if !until.IsZero() {
		res.LockedUntil, res.Kept = until, "locked by the store"
		return false, nil
	}
	return err == nil, err
}

const (
	// abandonedAfter is the age at which an unfinished plan is no longer executed. Without that bound, a plan
	// that no prune finishes, such as a damaged one, would be in the way for ever.
	abandonedAfter = 24 * time.Hour
	// sparedFor is well within the hour for which the retention keeps every backup, by the clock of the plan.
	sparedFor = 30 * time.Minute
)

// Removing reports whether a prune may be removing a backup without seeing a keep that is stored by now.
//
// This needs no lock. A prune stores its plan and then lists the keeps; a person stores a keep and then lists
// the plans. So at least one sees the other's object. The backup role can list plans, but cannot read them.
func (ps PrunePlans) Removing(ctx context.Context, id object.SnapshotID, now time.Time) (bool, error) {
	stored, err := object.ListNamed(ctx, ps.docs, object.PlansPrefix, object.ParsePlanKey)
	if err != nil {
		return false, err
	}
	for _, plan := range stored {
		if now.Sub(plan.Modified) > abandonedAfter {
			continue
		}
		switch _, err := ps.docs.Store.Head(ctx, prunedKey(plan.ID)); {
		case err == nil:
			continue
		case !errors.Is(err, store.NotFound):
			return false, err
		}
		p, err := ps.Read(ctx, plan.ID)
		if err != nil && object.SnapshotID(plan.ID).Time().Sub(id.Time()) > sparedFor ||
			err == nil && slices.ContainsFunc(p.Remove, func(rm Removal) bool { return rm.ID == id }) {
			return true, nil
		}
	}
	return false, nil
}

// planAge is how long a finished plan stays. It names every segment that it removes: up to 2 MB for a day.
const planAge = 30 * 24 * time.Hour

// Expire removes old finished plans, unless the store forbids that.
func (ps PrunePlans) Expire(ctx context.Context, now time.Time) error {
	parse := func(key string) (object.SnapshotID, error) {
		return object.ParseDocumentKey(key, prunedPrefix, object.ParseSnapshotID,
			func(id object.SnapshotID) string { return prunedKey(string(id)) })
	}
	finished, err := object.ListNamed(ctx, ps.docs, prunedPrefix, parse)
	if err != nil {
		return err
	}
	for _, mark := range finished {
		if now.Sub(mark.ID.Time()) < planAge {
			continue
		}
		// The mark is last: without it, the plan would be resumed.
		for _, key := range []string{object.PlanKey(string(mark.ID)), mark.Key} {
			err := ps.docs.Store.Delete(ctx, key)
			if errors.Is(err, store.Denied) || errors.Is(err, store.Locked) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("remove prune plan %s: %w", mark.ID, err)
			}
		}
	}
	return nil
}

// LockedUntil returns when an object's lock ends; zero if the object has none that still counts.
func LockedUntil(ctx context.Context, s store.Store, key string, now time.Time) (time.Time, error) {
	info, err := s.Head(ctx, key)
	// A janitor cannot read data. The store's Delete checks the lock.
	if errors.Is(err, store.NotFound) || errors.Is(err, store.Denied) {
		return time.Time{}, nil
	}
	if err != nil || !info.RetainUntil.After(now.Add(-object.SkewMax)) {
		return time.Time{}, err
	}
	return info.RetainUntil, nil
}
