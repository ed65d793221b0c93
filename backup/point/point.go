package point

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Point names a restore point by at most one of ID, Revision and Time. The zero value is the newest revision
// that can be reached, with the change log. ID with Revision rebuilds that revision from that snapshot and no
// other, as all members of one restored cluster must. ID with object.RevisionMax is the newest revision that
// this snapshot leads to.
type Point struct {
	ID       object.SnapshotID
	Revision object.Revision
	// Time stands for the last revision at or before it.
	Time time.Time
	// OrEarlier accepts the last revision that is known to precede Time, where the changes around it have no
	// date. It is for a time that no person has asked for, such as the start of a search.
	OrEarlier bool
	// Timeline is needed only if Revision or Time exists on several. By default, it is the only one that has
	// the revision, or else the newest that no break in history precedes.
	Timeline object.Timeline
	// Without lists the keys of segments to ignore, separated by commas: how a person resolves a
	// contradiction.
	Without string
	// Through is the last segment that counts, by its ID: those that were closed later are ignored. With it,
	// several hosts read the same segments while a recorder adds more.
	Through object.SnapshotID
}

// Options help Locate. The zero value is enough unless the point is a time.
type Options struct {
	// Identities open the segments near a Time.
	Identities []age.Identity
	// Catalog is the listing to use; nil lists the repository. It must not be a repo.BackupCatalog.
	Catalog *repo.Catalog
	// Now bounds a Time; zero means the current time.
	Now time.Time
	// Whole makes every unreadable segment at the end of the log an error. By default, only those of trusted
	// hosts are, as the others may be garbage.
	Whole bool
	// Users decides whether Choose returns a point with OlderUsers where authentication is or was on.
	Users UsersConsent
	// KeepSnapshot keeps a snapshot that the identities do not open. By default, an older one replaces it if
	// that leads to the same revision, unless Point.ID names it.
	KeepSnapshot bool
}

// Located is a restore point with the objects that lead to it. They are known from names and manifests alone,
// and for a time from the segments near it.
type Located struct {
	Timeline object.Timeline
	Revision object.Revision
	// At is when the revision had been seen; zero if the revision is not a snapshot's.
	At time.Time
	// AsOf is the time whose state the point has, for people. Without At it can be late by the time that a
	// segment was open. For the newest point, it is when a recorder last saw that nothing had changed. It is
	// zero for a file, imported or not.
	AsOf time.Time
	// Moment describes how a Time was resolved; nil if none was given.
	Moment *changelog.Moment
	// Snapshot is the base of the rebuild. It may be newer than Revision if its own history contains that.
	Snapshot *object.Manifest
	// Segments follow the snapshot, in the order in which they are applied. All but the first and the last
	// can be folds (object.Fold), unless the catalog had none.
	Segments []object.Segment
	// Behind are up to two segments after Revision, which may contain more about leases.
	Behind []object.Segment
	// Top is the highest revision of the timeline that can be reached.
	Top object.Revision
	// Unreadable are the manifests that could not be read and were ignored.
	Unreadable map[object.SnapshotID]error
	// Current is the timeline that continues now, if the point belongs to another one.
	Current object.Timeline
	// Notes explain the choice of objects. Reading the segments may add more.
	Notes []string
	// OlderUsers is set if the cluster had other users at this point than its snapshot has.
	OlderUsers *OlderUsersError
	// File is set for a point in a file. It has no timeline, and its snapshot has no ID.
	File File

	reader
	segments []object.Segment     // all usable ones of the timeline
	snaps    []changelog.Snapshot // likewise
	asked    Point
	members  []object.ClusterMember // set by ReadMembers
	settled  bool
	joined   bool      // CheckJoin has passed
	disputes []dispute // decided by Settle

	manifests map[object.SnapshotID]*object.Manifest // of snaps
	unlocking unlocking
}

// A File is a restore point that was named by its path.
type File struct {
	Name string `json:"name"`
	// Format lists its layers, and Origin says who vouches for it.
	Format string `json:"format"`
	Origin string `json:"origin"`
}

// Resolved describes a located point to people and scripts.
type Resolved struct {
	File     File            `json:"file,omitzero"`
	Timeline object.Timeline `json:"timeline"`
	Revision object.Revision `json:"revision"`
	// At is when the revision had been seen, if known.
	At time.Time `json:"at,omitzero"`
	// Moment describes how a time was resolved; nil if none was given.
	Moment           *changelog.Moment `json:"moment,omitempty"`
	Snapshot         object.SnapshotID `json:"snapshot"`
	SnapshotRevision object.Revision   `json:"snapshot_revision"`
	// Current is the timeline that continues now, if the point belongs to another one.
	Current object.Timeline `json:"current_timeline,omitzero"`
	// Segments is how many are applied; 0 if the snapshot holds the revision.
	Segments    int           `json:"segments"`
	StoredBytes int64         `json:"stored_bytes"`
	Signed      trust.Verdict `json:"signed,omitzero"` // who signed the snapshot
	Notes       []string      `json:"notes,omitempty"`
}

// Resolved returns the description of the point.
func (l *Located) Resolved() Resolved {
	return Resolved{
		Timeline: l.Timeline, Revision: l.Revision, At: l.At, Moment: l.Moment, Snapshot: l.Snapshot.ID,
		SnapshotRevision: l.Snapshot.Database.Revision, Current: l.Current, StoredBytes: l.Stored(),
		Segments: repo.CountSegments(l.Segments...), Notes: slices.Clone(l.Notes), Signed: l.Snapshot.Signed,
		File: l.File,
	}
}

// Rebuilt reports whether the revision differs from the snapshot's own.
func (l *Located) Rebuilt() bool { return l.Revision != l.Snapshot.Database.Revision }

// Stored returns how many bytes are downloaded for the point.
func (l *Located) Stored() int64 { return l.Snapshot.Object.Size + segmentBytes(l.Segments) }

func segmentBytes(segs []object.Segment) (n int64) {
	for _, s := range segs {
		n += s.Size
	}
	return n
}

// seenAt returns when a snapshot's revision had certainly been seen: at the end of its stream.
func seenAt(m *object.Manifest) time.Time {
	return m.ID.Time().Add(time.Duration(m.Source.Seconds * float64(time.Second)))
}

// Locate locates a restore point. If it does not exist, the error names the nearest points on either side
// (fail.Unsafe). A missing or damaged object is fail.Wanting.
func Locate(ctx context.Context, r *repo.Repo, p Point, o Options) (*Located, error) {
	if o.Now.IsZero() {
		o.Now = time.Now()
	}
	if err := p.validate(o.Now); err != nil {
		return nil, err
	}
	if o.Catalog == nil {
		l, _, err := LocateListed(ctx, r, p, o)
		return l, err
	}
	return searchCatalog(ctx, r, o.Catalog, func(c *repo.Catalog) (*Located, error) {
		return locateIn(ctx, r, c, p, o)
	})
}

func locateAmong(ctx context.Context, r *repo.Repo, c *repo.Catalog, inv *timeline.Inventory, p Point,
	o Options,
) (*Located, traces, error) {
	l := locator{
		reader: reader{r, o.Identities}, catalog: c, point: p, Options: o, notes: noteImplausible(c),
		inventory: inv,
	}
	err := l.unfold(ctx, namedFolds(p))
	if err != nil {
		return nil, traces{}, err
	}
	if c, err = WithoutSegments(l.catalog, p.Without); err != nil {
		return nil, traces{}, err
	}
	l.catalog = throughSegment(c, p.Through)
	if p.ID == "" && len(c.Backups()) == 0 {
		return nil, traces{}, fail.New(fail.Wanting, fmt.Errorf("%w in %s", ErrNone, r.Store()), hint.F("{steward backup list}"))
	}
	if l.recorded, err = ReadRecorded(ctx, r, l.catalog); err != nil {
		return nil, traces{}, err
	}
	out, err := l.locate(ctx)
	if err == nil {
		out, err = l.avoidLocked(ctx, out)
	}
	return out, l.traces(), err
}

func (p Point) validate(now time.Time) error {
	problem := ""
	switch {
	case p.Revision < 0:
		problem = fmt.Sprintf("invalid revision %d", p.Revision)
	case !p.Time.IsZero() && (p.Revision != 0 || p.ID != ""):
		problem = "a time cannot be combined with a backup ID or a revision"
	case p.ID != "" && p.ID != Newest && p.Timeline != (object.Timeline{}):
		problem = "a timeline cannot be combined with a backup ID"
	case p.Time.After(now):
		_, err := changelog.ResolveTime(nil, nil, p.Timeline, p.Time, now)
		return err
	default:
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("%s", problem),
		"pass one of --id, --to-revision and --to-time, or none for the newest revision")
}

// Progress receives the progress of a stage: bytes done, and bytes in total (0 if unknown). Stages may run at
// the same time and report from several goroutines. A nil Progress is valid.
type Progress func(stage string, done, total int64)

// Report passes a report on unless p is nil.
func (p Progress) Report(stage string, done, total int64) {
	if p != nil {
		p(stage, done, total)
	}
}

// Stage returns the progress of one stage whose total is known.
func (p Progress) Stage(name string, total int64) func(done int64) {
	return func(done int64) { p.Report(name, done, total) }
}

// ReadMembers finds out whether the members have changed between the snapshot and the point. If the store
// does not say, it adds a note.
func (l *Located) ReadMembers(ctx context.Context) {
	if l.repo == nil || l.asked.ID != "" && l.asked.Revision == 0 {
		return
	}
	rev := l.Revision
	if rev == l.Top { // a change of the members can be stored before the last writes
		rev = object.RevisionMax
	}
	var err error
	l.members, err = timeline.MembersAt(ctx, l.repo, l.Snapshot, rev, l.asked.Time)
	if err != nil {
		l.Notes = append(l.Notes, "the members may have changed since the snapshot: "+err.Error())
	}
}

// Members returns the cluster's members at the point. Before ReadMembers, those are the snapshot's.
func (l *Located) Members() []object.ClusterMember {
	if l.members == nil {
		return l.Snapshot.Source.Members
	}
	return l.members
}

// String describes the point in one line.
func (r Resolved) String() string {
	if f := r.File; f.Name != "" {
		return fmt.Sprintf("revision %d of %s (%s; %s)", r.Revision, f.Name, f.Format, f.Origin)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "revision %d of timeline %s", r.Revision, r.Timeline)
	if r.Current != (object.Timeline{}) {
		fmt.Fprintf(&b, ", not of the current %s", r.Current)
	}
	if !r.At.IsZero() {
		fmt.Fprintf(&b, ", seen %s", formatTime(r.At))
	}
	fmt.Fprintf(&b, ", from snapshot %s", r.Snapshot)
	switch base := r.SnapshotRevision; {
	case base > r.Revision:
		fmt.Fprintf(&b, " (revision %d), rolled back by %s", base,
			term.Counted(int(base-r.Revision), "revision", "revisions"))
	case base < r.Revision:
		fmt.Fprintf(&b, " (revision %d) and %s of the change log", base,
			term.Counted(r.Segments, "segment", "segments"))
	}
	return b.String()
}

// Doubt returns what is uncertain about a resolved time; "" if it is exact.
func (r Resolved) Doubt() string {
	m := r.Moment
	if m == nil || m.Exact || m.Next == nil || m.Next.Revision <= m.Revision+1 {
		return ""
	}
	return fmt.Sprintf(
		"revisions %d to %d were written either before or after that time, by %s at the latest: "+
			"they are left out", m.Revision+1, m.Next.Revision, formatTime(m.Next.Time))
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z") }

// Lines describe the proof of a rebuild, and what the result lacks.
func (r *Rebuilt) Lines(p Resolved) (lines []string) {
	if r == nil {
		return nil
	}
	add := func(format string, a ...any) { lines = append(lines, fmt.Sprintf(format, a...)) }
	if r.ProvenAt > 0 {
		add("its HashKV at revision %d matches what a member reported", r.ProvenAt)
	}
	if r.NotCompared > 0 {
		add("the HashKV that a member reported for revision %d was not compared", r.NotCompared)
	} else if r.ProvenAt == 0 {
		add("the stored changes match their checksums; no member's HashKV was there to compare")
	}
	if p.At.IsZero() && !r.SeenBy.IsZero() {
		add("revision %d was written by %s at the latest", p.Revision, formatTime(r.SeenBy))
	}
	if p.SnapshotRevision != p.Revision {
		add(
			"users, roles and alarms come from snapshot %s, revision %d: "+
				"the change log records only keys and leases", p.Snapshot, p.SnapshotRevision)
	}
	if r.Assumed > 0 {
		add("%s a new TTL: only the ID is known; the keys stay for %d seconds unless the lease is revoked",
			term.Counted(r.Assumed, "lease has", "leases have"), rebuild.AssumedTTL)
	}
	return lines
}

// workers is how many small objects are read at once: enough to hide a store's latency, few enough not to be
// throttled.
const workers = 16

// Each calls f for every item, several at a time, and returns the first error.
func Each[T any](ctx context.Context, items []T, f func(ctx context.Context, i int, item T) error) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for i, item := range items {
		g.Go(func() error { return f(gctx, i, item) })
	}
	return g.Wait()
}
