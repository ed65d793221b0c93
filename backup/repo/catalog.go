package repo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/term"
)

// Entry is one full snapshot as a listing shows it. Keys are relative to the repository.
type Entry struct {
	Timeline object.Timeline
	Revision object.Revision
	ID       object.SnapshotID
	Data     store.Info // zero Key: there is a manifest without data
	// zero Key: there is data without a manifest, from an unfinished upload
	Manifest  store.Info
	Encrypted bool
}

// Stored returns when the store received the manifest, or the data if there is none.
func (e Entry) Stored() time.Time {
	if e.Manifest.Key != "" {
		return e.Manifest.Modified
	}
	return e.Data.Modified
}

// Time returns when the snapshot's stream began; see CredibleTime.
func (e Entry) Time() time.Time { return object.CredibleTime(e.ID, e.Stored()) }

// key returns the name of one of the entry's objects.
func (e Entry) key() string { return cmp.Or(e.Manifest.Key, e.Data.Key) }

// Complete reports whether both the data and the manifest were listed.
func (e Entry) Complete() bool { return e.Data.Key != "" && e.Manifest.Key != "" }

// Catalog is the result of listing a repository. Some stores list new objects with a delay, so it is for
// discovery. To use an entry, read its Manifest.
type Catalog struct {
	Entries []Entry // by time (ID), oldest first, complete and incomplete ones
	// Strange are unknown keys: the first strangeMax of StrangeCount.
	Strange      []string
	StrangeCount int
	// Verified are the IDs that have a verified mark.
	Verified map[object.SnapshotID]store.Info
	// Successors are the clusters with a successor record, Plans the IDs of the stored prune plans, oldest
	// first.
	Successors []object.ClusterID
	Plans      []string
	// Segments of the change log, in the order of SortSegments.
	Segments []object.Segment
	// Recorded are the timelines that have a recorder's mark.
	Recorded []object.Timeline
	// VerifiedChanges are the timelines whose change log was verified; see coord.Marks.VerifiedRanges.
	VerifiedChanges []object.Timeline
	// Kits are the objects of node kits, in byte order of their keys.
	Kits []object.Named[object.KitName]
	// Implausible are objects with impossible names, or with another backup's ID: the first strangeMax of
	// ImplausibleCount. They are not in the other lists.
	Implausible      []Implausible
	ImplausibleCount int
	Objects          int   // all objects seen, of every kind
	Bytes            int64 // their size
	// Latest is when the store received the newest of them, by its own clock.
	Latest time.Time
	// Archive has the files of `steward backup create --from-dir`. They are not in Entries.
	Archive []Entry

	ceilings map[object.Timeline]ceiling
	// foldsInDoubt is set if what is plausible may depend on single members of a fold.
	foldsInDoubt bool
	summarized   map[object.Timeline]object.Revision
	// others are the objects that are no segments, by key; nil if there are over othersMax.
	others []store.Info
}

// othersMax bounds the memory for a View.
const othersMax = 20_000

// strangeMax bounds the memory for foreign objects.
const strangeMax = 100

// Catalog lists the repository once. It needs about 700 bytes per backup.
func (r *Repo) Catalog(ctx context.Context) (*Catalog, error) {
	return r.catalog(ctx, keepSingle)
}

func keepSingle(segs []object.Segment) []object.Segment { return segs }

// catalog keeps what process returns for each batch of segments, which are in the order of the listing.
func (r *Repo) catalog(ctx context.Context,
	process func([]object.Segment) []object.Segment,
) (*Catalog, error) {
	l := newCatalogBuilder(ctx, r, process)
	for info, err := range l.objects(ctx) {
		if err != nil {
			return nil, err
		}
		l.addObject(info, false)
	}
	return l.finishCatalog(ctx)
}

// A catalogBuilder makes a catalog of objects that are added in the order of their keys.
type catalogBuilder struct {
	repo     *Repo
	catalog  *Catalog
	segments *batches
	skipped  []object.Segment // taken from a summary
	others   int
	display  term.Progress
}

const listStep = "list"

func newCatalogBuilder(ctx context.Context, r *Repo, process func([]object.Segment) []object.Segment,
) *catalogBuilder {
	term.ProgressOf(ctx).Step(listStep, 0, 0)
	return &catalogBuilder{
		repo: r, catalog: &Catalog{Verified: map[object.SnapshotID]store.Info{}},
		display: term.ProgressOf(ctx),
		segments: newBatches(func(listed []object.Segment) []object.Segment {
			out := process(listed)
			r.keepMembers(ctx, out, listed)
			return out
		}),
	}
}

// objects lists the repository.
func (l *catalogBuilder) objects(ctx context.Context) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		n := 0
		for info, err := range l.repo.listWithAdoptions(ctx) {
			if err != nil {
				err = fmt.Errorf("list repository %q: %w", l.repo.docs.Cluster, err)
			}
			if !yield(info, err) {
				return
			}
			if n++; n%FoldBatchSize == 0 {
				extendTimeout(ctx)
			}
		}
	}
}

func (l *catalogBuilder) addObject(info store.Info, copied bool) {
	c, had := l.catalog, len(l.catalog.Segments)
	c.Objects++
	l.display.Step(listStep, c.Objects, 0)
	c.Bytes += info.Size
	if info.Modified.After(c.Latest) {
		c.Latest = info.Modified
	}
	if c.add(info); len(c.Segments) > had {
		c.Segments[had].Copied = copied
	} else if l.others++; l.others <= othersMax {
		c.others = append(c.others, info)
	} else {
		c.others = nil
	}
	if len(c.Segments) == FoldBatchSize {
		l.segments.add(c.Segments)
		c.Segments = make([]object.Segment, 0, FoldBatchSize)
	}
}

func (l *catalogBuilder) finishCatalog(ctx context.Context) (*Catalog, error) {
	c := l.catalog
	l.segments.add(c.Segments)
	c.Segments = append(l.segments.wait(), l.skipped...)
	slices.SortStableFunc(c.Entries, func(a, b Entry) int { return cmp.Compare(a.ID, b.ID) })
	object.SortSegments(c.Segments)
	c.VerifiedChanges = slices.Compact(c.VerifiedChanges) // one document per host
	c.sieve()
	if err := l.repo.dropTwins(ctx, c); err != nil {
		return nil, err
	}
	c.separateArchive()
	l.display.Step(listStep, c.Objects, c.Objects)
	return c, nil
}

func (c *Catalog) add(info store.Info) {
	key := info.Key
	switch {
	case key == identityKey, strings.HasPrefix(key, AdoptionPrefix):
	case strings.HasPrefix(key, successorsPrefix):
		collect(c, &c.Successors, key, parseSuccessorKey)
	case strings.HasPrefix(key, signersPrefix):
		collect(c, new([]int), key, parseSignersKey)
	case strings.HasPrefix(key, object.KitsPrefix):
		collect(c, &c.Kits, key, func(key string) (object.Named[object.KitName], error) {
			n, err := object.ParseKitKey(key)
			return object.Named[object.KitName]{ID: n, Info: info}, err
		})
	case strings.HasPrefix(key, object.PlansPrefix):
		collect(c, &c.Plans, key, object.ParsePlanKey)
	case strings.HasPrefix(key, coord.VerifiedChangesPrefix):
		collect(c, &c.VerifiedChanges, key, coord.ParseVerifiedRangesKey)
	case strings.HasPrefix(key, coord.VerifiedPrefix):
		if id, err := coord.ParseVerifiedKey(key); err == nil {
			c.Verified[id] = info
		} else {
			c.strange(key)
		}
	case strings.HasPrefix(key, coord.RecordedPrefix):
		collect(c, &c.Recorded, key, coord.ParseRecordedKey)
	case strings.HasPrefix(key, object.CoordinationPrefix), strings.HasPrefix(key, object.CAPrefix),
		strings.HasPrefix(key, object.AuditPrefix):
	case object.IsIndexKey(key):
		collect(c, new([]object.Segment), key, object.ParseIndexKey)
	case object.IsSegmentKey(key):
		collect(c, &c.Segments, key, func(string) (object.Segment, error) { return parseSegment(info) })
	default:
		c.addSnapshot(info)
	}
}

func parseSegment(info store.Info) (object.Segment, error) {
	s, err := object.ParseSegmentKey(info.Key)
	s.Size, s.Modified = info.Size, info.Modified
	return s, err
}

// collect adds what parse reads in a key to a list; other keys are strange.
func collect[T any](c *Catalog, to *[]T, key string, parse func(string) (T, error)) {
	v, err := parse(key)
	if err != nil {
		c.strange(key)
		return
	}
	*to = append(*to, v)
}

// addSnapshot relies on the listing's order, in which the objects of one snapshot follow each other.
func (c *Catalog) addSnapshot(info store.Info) {
	n, err := object.ParseSnapshotKey(info.Key)
	if err != nil {
		c.strange(info.Key)
		return
	}
	last := len(c.Entries) - 1
	if last < 0 || c.Entries[last].Timeline != n.Timeline || c.Entries[last].Revision != n.Revision ||
		c.Entries[last].ID != n.ID {
		c.Entries = append(c.Entries, Entry{Timeline: n.Timeline, Revision: n.Revision, ID: n.ID})
		last++
	}
	e := &c.Entries[last]
	if n.Manifest {
		e.Manifest = info
		return
	}
	// Both .db.zst and .db.zst.age exist, one of them foreign. The manifest names the right one.
	if e.Data.Key != "" {
		c.strange(e.Data.Key)
	}
	e.Data, e.Encrypted = info, n.Encrypted
}

func (c *Catalog) strange(key string) {
	c.StrangeCount++
	if len(c.Strange) < strangeMax {
		c.Strange = append(c.Strange, key)
	}
}

func (c *Catalog) filter(keep func(Entry) bool) []Entry {
	return slices.DeleteFunc(slices.Clone(c.Entries), func(e Entry) bool { return !keep(e) })
}

// Backups returns the complete entries, oldest first.
func (c *Catalog) Backups() []Entry { return c.filter(Entry.Complete) }

// MissingData returns the manifests without data: lost backups.
func (c *Catalog) MissingData() []Entry {
	return c.filter(func(e Entry) bool { return e.Data.Key == "" })
}

// Unfinished returns data without a manifest: uploads that are running or were interrupted.
func (c *Catalog) Unfinished() []Entry {
	return c.filter(func(e Entry) bool { return e.Manifest.Key == "" })
}

// abandonedAfter is longer than any upload takes.
const abandonedAfter = 24 * time.Hour

// Abandoned returns the unfinished uploads that began, and whose data was stored, more than 24 hours before
// now. Younger ones may still get a manifest. If the store has received an object after now, this clock is
// wrong, and Abandoned returns none.
func (c *Catalog) Abandoned(now time.Time) []Entry {
	for _, e := range c.Entries {
		if e.Data.Modified.After(now.Add(object.SkewMax)) ||
			e.Manifest.Modified.After(now.Add(object.SkewMax)) {
			return nil
		}
	}
	old := now.Add(-abandonedAfter)
	return c.filter(func(e Entry) bool {
		return e.Manifest.Key == "" && e.Data.Modified.Before(old) && e.ID.Time().Before(old)
	})
}

// Find returns the entry of a backup.
func (c *Catalog) Find(id object.SnapshotID) (Entry, bool) {
	at, ok := slices.BinarySearchFunc(c.Entries, id,
		func(e Entry, id object.SnapshotID) int { return cmp.Compare(e.ID, id) })
	if !ok {
		return Entry{}, false
	}
	return c.Entries[at], true
}

// Newest returns the backup with the latest state: the highest cut of the cluster that was backed up last,
// then the highest revision, then the youngest. So neither a fast clock nor the snapshot of a lagging member
// hides a better one.
func (c *Catalog) Newest() (Entry, bool) {
	for i := len(c.Entries) - 1; i >= 0; i-- {
		if c.Entries[i].Complete() {
			return c.NewestOf(c.Entries[i].Timeline.Cluster)
		}
	}
	return Entry{}, false
}

// NewestOf returns the newest backup of one cluster ID, as Newest.
func (c *Catalog) NewestOf(id object.ClusterID) (Entry, bool) { return c.newest(id, Entry.Complete) }

func (c *Catalog) newest(id object.ClusterID, counts func(Entry) bool) (Entry, bool) {
	of := c.filter(func(e Entry) bool { return e.Timeline.Cluster == id && counts(e) })
	if len(of) == 0 {
		return Entry{}, false
	}
	return slices.MaxFunc(of, compareProgress), true
}

// compareProgress orders a cluster's entries by timeline, revision and time.
func compareProgress(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Timeline.Cut, b.Timeline.Cut), cmp.Compare(a.Revision, b.Revision),
		cmp.Compare(a.ID, b.ID))
}

// CutOf returns the highest cut that a recorder has begun for a cluster; 0 if none has. A recorder begins a
// new timeline before its first snapshot.
func (c *Catalog) CutOf(id object.ClusterID) (cut uint32) {
	for _, t := range c.Recorded {
		if t.Cluster == id {
			cut = max(cut, t.Cut)
		}
	}
	for _, s := range c.Segments {
		if s.Timeline.Cluster == id {
			cut = max(cut, s.Timeline.Cut)
		}
	}
	return cut
}

// separateArchive takes the imported archive out of Entries. Its IDs have the time of the import, so whatever
// looks for the newest backup, for a schedule or an alarm, would take an old file for a fresh snapshot.
func (c *Catalog) separateArchive() {
	isArchived := func(e Entry) bool { return object.IsArchive(e.Timeline) }
	if slices.ContainsFunc(c.Entries, isArchived) {
		c.Archive = c.filter(isArchived)
		c.Entries = slices.DeleteFunc(c.Entries, isArchived)
	}
}

// timeoutsMax bounds a listing that never ends, in multiples of its timeout.
const timeoutsMax = 20

// WithListTimeout is context.WithTimeout, except that the timeout starts again whenever a catalog has listed
// 1,000 more objects, or a fold. So a long change log is not taken for a store that does not answer. The
// context ends after 20 times the timeout at the latest.
func WithListTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	bounded, release := context.WithTimeout(parent, timeoutsMax*timeout)
	inner, expire := context.WithCancelCause(bounded)
	timer := time.AfterFunc(timeout, func() { expire(context.DeadlineExceeded) })
	ctx := &listContext{
		Context: context.WithValue(inner, extendKey{}, func() { timer.Reset(timeout) }),
		done:    make(chan struct{}),
	}
	context.AfterFunc(inner, func() { close(ctx.done) })
	return ctx, func() { timer.Stop(); release() }
}

type extendKey struct{}

// extendTimeout starts the timeout of WithListTimeout again, if ctx has one.
func extendTimeout(ctx context.Context) {
	if extend, ok := ctx.Value(extendKey{}).(func()); ok {
		extend()
	}
}

// A listContext reports its timeout as DeadlineExceeded, not as Canceled. Derived contexts ask it for that
// error only because it has a channel of its own.
type listContext struct {
	context.Context //nolint:containedctx // it is a context
	done            chan struct{}
}

// Done implements context.Context.
func (c *listContext) Done() <-chan struct{} { return c.done }

// Err implements context.Context.
func (c *listContext) Err() error {
	err := c.Context.Err()
	if err == nil {
		return nil
	}
	if <-c.done; errors.Is(context.Cause(c.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}
