package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
)

// PruneOptions choose what is kept.
type PruneOptions struct {
	Repo   *repo.Repo
	Policy retention.Policy
	// Location is where days begin and end; nil means UTC.
	Location *time.Location
	// AllowLarge confirms removals that are long overdue by the policy: it was changed, or prune has not run.
	AllowLarge bool
	// AllowUnverified is the reason for letting unverified backups replace others, which the stored plan
	// records. By default, they replace none.
	AllowUnverified string
	// VerifyFirst, if set, are the options for verifying backups that would then replace others.
	VerifyFirst *verify.Options
	// WithoutIdentity lets a backup replace others without being decrypted; see verify.Census.
	WithoutIdentity bool
	// DryRun decides and changes nothing.
	DryRun bool
	// Confirm, if set, is called before the plan is stored. Its error ends the prune.
	Confirm func(*PruneResult) error
	// Host names this machine in the plan.
	Host     string
	Progress point.Progress
	// Now is time.Now, except in tests.
	Now func() time.Time

	denied bool // the store refuses new objects: see runFull
	leased bool // the lease was just written, so the newest object tells the store's time
}

// PruneResult is the decision of a prune and its outcome.
type PruneResult struct {
	Store  string `json:"store"`
	DryRun bool   `json:"dry_run"`
	Policy string `json:"policy"` // in readable form
	// Unverified counts the backups that stay only because newer ones were not verified.
	Unverified int `json:"kept_for_want_of_verification,omitempty"`
	// Counting is the number of backups that can replace others.
	Counting int `json:"-"`
	// Unreadable counts the backups that stay because the store does not return their manifests, such as
	// archived ones.
	Unreadable int `json:"unreadable,omitempty"`
	// Keep and Remove are all other backups, oldest first. Remove includes abandoned uploads.
	Keep   []Fate `json:"keep"`
	Remove []Fate `json:"remove"`
	// Segments describe the change log, in order of timelines and revisions.
	Segments []SegmentsFate `json:"segments,omitempty"`
	// Kits are the versions of node kits that no kept backup needs. KitsRemoved counts the removed ones.
	Kits        []retention.KitRemoval `json:"kits,omitempty"`
	KitsRemoved int                    `json:"kits_removed,omitempty"`
	// Refused is the reason why a real run would refuse this; set only in a dry run.
	Refused string `json:"refused,omitempty"`
	// Resumed are interrupted earlier plans, which were completed first.
	Resumed []string `json:"resumed,omitempty"`
	// Plans are the stored plans that were executed.
	Plans []string `json:"plans,omitempty"`
	// Removed counts the removed backups and uploads, Freed their bytes. Left are those that stayed contrary
	// to the plan, with the reason.
	Removed int                 `json:"removed"`
	Freed   int64               `json:"freed_bytes"`
	Left    []retention.Removed `json:"left,omitempty"`
	// SegmentsRemoved counts the removed segments, SegmentsLocked those that are locked, until
	// SegmentsLockedUntil at most.
	SegmentsRemoved     int       `json:"segments_removed"`
	SegmentsLocked      int       `json:"segments_locked,omitempty"`
	SegmentsLockedUntil time.Time `json:"segments_locked_until,omitzero"`
	// Full is set if the store had no space for the prune's own documents.
	Full bool `json:"full,omitempty"`

	segments []retention.SegmentDecision
	indexes  []object.Segment // to remove
}

// Fate is the decision about one backup.
type Fate struct {
	ID       object.SnapshotID `json:"id"`
	Time     time.Time         `json:"time"`
	Revision object.Revision   `json:"revision"`
	Bytes    int64             `json:"bytes"`
	Why      []string          `json:"why"`
	// LockedUntil is when its lock ends. Until then it stays although nothing needs it.
	LockedUntil time.Time `json:"locked_until,omitzero"`

	entry repo.Entry
}

// The lease that keeps two prunes apart.
const (
	pruneLease = object.CoordinationPrefix + "prune.lease.json"
	pruneTTL   = 2 * time.Minute
)

// Prune removes what the policy does not keep. It completes interrupted prunes, decides, stores the plan and
// executes it. No policy can remove the last good backups, nor the changes recorded after the newest one (see
// package retention). It keeps the part of the change log that the policy's window of any moment needs.
// Locked backups and segments stay and are named. Uploads that are unfinished for a day are removed too.
func Prune(ctx context.Context, o PruneOptions) (*PruneResult, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.DryRun {
		res, err := o.decidePrune(ctx)
		if err != nil {
			return nil, err
		}
		open, err := retention.PrunePlansOf(o.Repo).Unfinished(ctx)
		for _, p := range open {
			res.Resumed = append(res.Resumed, p.ID)
		}
		return res, err
	}
	l, outcome, err := coord.TakeLease(ctx, o.Repo.Store(), pruneLease,
		coord.LeaseClaim{Holder: o.Host, Tick: o.Now(), TTL: pruneTTL})
	if errors.Is(err, store.NoSpace) || errors.Is(err, store.Denied) {
		return o.runFull(ctx, err)
	}
	if err != nil {
		return nil, fmt.Errorf("prune: %w", err)
	}
	if outcome != coord.LeaseMine {
		return nil, otherPruneError(l.Status())
	}
	o.leased = true
	held, stop := l.Hold(ctx)
	res, err := o.run(held)
	stop()
	if cause := context.Cause(held); err != nil && errors.Is(cause, coord.ErrLeaseLost) {
		err = fmt.Errorf("prune stopped: %w", cause)
	}
	cleanup, cancel := detached(ctx)
	defer cancel()
	released := l.Release(cleanup)
	if errors.Is(released, store.NoSpace) {
		released = nil // the lease expires by itself
	}
	return res, errors.Join(err, wrapNonNil("release the prune lease", released))
}

func (o *PruneOptions) run(ctx context.Context) (*PruneResult, error) {
	resumed, err := o.resumePlans(ctx)
	if err != nil {
		return nil, err
	}
	res, err := o.decidePrune(ctx)
	if err != nil {
		return nil, err
	}
	res.Resumed = resumed
	var remove []retention.Removal
	for _, f := range res.Remove {
		if !f.LockedUntil.After(o.Now()) {
			remove = append(remove, retention.RemovalOf(f.entry, f.Why[0]))
		}
	}
	if len(remove)+res.segmentsToGo().objects()+len(res.Kits) == 0 {
		return res, o.removeIndexes(ctx, res.indexes)
	}
	if o.Confirm != nil {
		if err := o.Confirm(res); err != nil {
			return res, err
		}
	}
	return res, o.executeAll(ctx, res, remove)
}

// resumePlans completes interrupted prunes.
func (o *PruneOptions) resumePlans(ctx context.Context) ([]string, error) {
	open, err := retention.PrunePlansOf(o.Repo).Unfinished(ctx)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, p := range open {
		if _, err := retention.PrunePlansOf(o.Repo).Execute(ctx, p,
			retention.ExecuteOptions{Now: o.Now(), BegunOnly: true}); err != nil {
			return ids, err
		}
		ids = append(ids, p.ID)
	}
	return ids, nil
}

// executeAll stores and executes one plan of bounded size after the other, until nothing is left to remove.
func (o *PruneOptions) executeAll(ctx context.Context, res *PruneResult, remove []retention.Removal) error {
	var keep []retention.KeptBackup
	for _, f := range res.Keep {
		keep = append(keep, retention.KeptBackup{
			ID: f.ID, Timeline: f.entry.Timeline, Revision: f.Revision, Why: f.Why,
		})
	}
	plans := retention.PrunePlansOf(o.Repo)
	segs, kits := res.segmentsToGo(), res.Kits
	locked := segs.leaveLocked(ctx, o.Repo, o.Now())
	res.SegmentsLocked, res.SegmentsLockedUntil = locked.Locked, locked.LockedUntil
	total, done := int64(len(remove)+segs.objects()), int64(0)
	count := func() {
		done++
		o.Progress.Report("prune", done, total)
	}
	for len(remove)+segs.objects()+len(kits) > 0 {
		p := plans.New(o.Now(), o.Host, res.Policy, remove, keep)
		// backups first: an interrupted prune then leaves segments after a backup, not the other way round
		if p.RemoveLater == 0 {
			if err := segs.moveTo(ctx, o.Repo, p); err != nil {
				return err
			}
		}
		if p.RemoveLater+p.SegmentsLater == 0 {
			kits = kits[p.AddKits(kits):]
		}
		err := plans.Put(ctx, p)
		full := o.isFull(err)
		if err != nil && !full {
			return err
		}
		out, err := plans.Execute(ctx, p, retention.ExecuteOptions{
			Now: o.Now(), Unstored: full, Report: func(retention.Removed) { count() }, ReportSegment: count,
		})
		res.Full = res.Full || full
		res.addPruned(p.ID, out)
		if err != nil {
			return err
		}
		remove = remove[len(p.Remove):]
		done = total - int64(len(remove)+segs.objects())
		o.Progress.Report("prune", done, total)
	}
	return o.removeIndexes(ctx, res.indexes)
}

// addPruned adds the outcome of one plan.
func (r *PruneResult) addPruned(id string, out retention.Pruned) {
	r.Plans = append(r.Plans, id)
	r.Removed += out.Gone
	r.SegmentsRemoved += out.Segments.Gone
	r.KitsRemoved += out.Kits
	r.SegmentsLocked += out.Segments.Locked
	if out.Segments.LockedUntil.After(r.SegmentsLockedUntil) {
		r.SegmentsLockedUntil = out.Segments.LockedUntil
	}
	r.Freed += out.Bytes + out.Segments.Bytes
	r.Left = append(r.Left, out.Left...)
}

// peekMargin is how far this machine's clock may be behind the store's if a lease is judged without writing
// to the store.
const peekMargin = 30 * time.Second

// runFull prunes a store without space for the lease, since a deletion must not need a new object. It
// respects the lease of another prune. Two prunes that both found the store full may run at once; each checks
// that a kept backup exists before it removes any.
//
// SeaweedFS denies access to a bucket over its quota, but allows deletions. Only a deletion distinguishes
// that from missing permissions: if it is denied too, both errors are returned.
func (o *PruneOptions) runFull(ctx context.Context, refusal error) (*PruneResult, error) {
	s, err := coord.PeekLease(ctx, o.Repo.Store(), pruneLease)
	if err != nil {
		return nil, fmt.Errorf("prune: %w", err)
	}
	if s.Holder != "" && o.Now().Before(s.Until.Add(peekMargin)) {
		return nil, otherPruneError(s)
	}
	o.denied = errors.Is(refusal, store.Denied)
	res, err := o.run(ctx)
	switch {
	case !o.denied:
	case errors.Is(err, store.Denied):
		return res, fmt.Errorf("prune: %w; without a lease: %w", refusal, err)
	case err == nil && res.Removed+res.SegmentsRemoved == 0:
		return nil, fmt.Errorf("prune: %w", refusal)
	}
	if res != nil {
		res.Full = true
	}
	return res, err
}

// isFull reports whether the store has refused an object for lack of space.
func (o *PruneOptions) isFull(err error) bool {
	return errors.Is(err, store.NoSpace) || o.denied && errors.Is(err, store.Denied)
}

// otherPruneError refuses to run at the same time as another prune.
func otherPruneError(s coord.LeaseStatus) error {
	until := s.Until.UTC().Format(time.RFC3339)
	return fail.Refused(fmt.Errorf("another prune is running on %s, until %s", s.Holder, until),
		"wait for it to end")
}
