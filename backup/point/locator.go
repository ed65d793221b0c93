package point

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// reader is a repository with the identities that decrypt its objects.
type reader struct {
	repo       *repo.Repo
	identities []age.Identity
}

// locator is one search for a point.
type locator struct {
	Options
	reader
	catalog   *repo.Catalog
	point     Point
	inventory *timeline.Inventory
	// line is the timeline that was named, or else the default one.
	line object.Timeline

	manifests map[object.SnapshotID]*object.Manifest
	bad       map[object.SnapshotID]error // unreadable manifests
	snaps     []changelog.Snapshot        // with readable manifests, of the timelines in question
	windows   []changelog.Window
	recorded  []coord.Recorded
	notes     []string

	lost error // about an unreadable segment near the time that no other one replaces
	// the newest backup is not trusted, and a person must decide whether an older one is used
	blocked error
	refused []refusedSegment // by who signed them
}

func (l *locator) traces() traces { return traces{l.catalog, l.recorded} }

func (l *locator) locate(ctx context.Context) (*Located, error) {
	if l.point.ID != "" {
		return l.byID(ctx)
	}
	if err := l.readManifests(ctx); err != nil {
		return nil, err
	}
	if err := l.chooseTimeline(ctx); err != nil {
		return nil, err
	}
	switch {
	case l.point.Revision != 0:
		return l.byRevision(ctx)
	case !l.point.Time.IsZero():
		return l.byTime(ctx)
	}
	return l.newest(ctx)
}

// byID locates a snapshot, alone or as the base of one revision.
func (l *locator) byID(ctx context.Context) (*Located, error) {
	e, err := l.namedEntry(ctx)
	if err != nil {
		return nil, err
	}
	if e.Data.Key == "" {
		return nil, fail.New(fail.Wanting, fmt.Errorf("backup %s: %w", e.ID, repo.ErrNoData),
			hint.F("check the store's versions and copies of the repository for the object, or choose another backup (`{steward backup list}`)"))
	}
	m, err := l.inventory.Repo.Manifest(ctx, e)
	switch {
	case errors.Is(err, trust.ErrUntrusted):
		return nil, err
	case errors.Is(err, store.Unreadable):
		return nil, damage.Wanting(ctx, err)
	case err != nil:
		return nil, fail.Hint(damage.Wanting(ctx, err), chooseAnother(e.ID))
	}
	l.manifests = map[object.SnapshotID]*object.Manifest{e.ID: m}
	s := changelog.Snapshot{Entry: e, Compact: m.Database.CompactRevision}
	l.snaps = []changelog.Snapshot{s}
	l.siftSegments()
	l.windows = changelog.Windows(l.snaps, l.catalog.Segments)
	switch l.point.Revision {
	case 0:
		return l.located(changelog.CoverPlan{Timeline: e.Timeline, Revision: e.Revision, Snapshot: s}), nil
	case object.RevisionMax:
		w, _ := LastWindow(l.windows, e.Timeline) // the snapshot itself makes one
		return l.locateEnd(ctx, w)
	}
	return l.cover(ctx, e.Timeline, l.point.Revision)
}

// namedEntry returns the backup that the point's ID stands for.
func (l *locator) namedEntry(ctx context.Context) (repo.Entry, error) {
	if l.point.ID != Newest {
		return findEntry(l.repo, l.catalog, l.point.ID)
	}
	b, err := l.inventory.Newest(ctx, l.point.Timeline)
	if err != nil || b.Untrusted() {
		return b.Entry, cmp.Or(err, b.Problem)
	}
	if last, _ := l.catalog.Newest(); last.ID != b.Entry.ID { // a forgery must not name the current timeline
		l.catalog, err = withoutForgedBackups(ctx, l.inventory, l.catalog)
	}
	return b.Entry, err
}

func chooseAnother(id object.SnapshotID) hint.Text {
	return hint.F("verify the backup (`{steward backup verify %s}`), or choose another one (`{steward backup list}`)", id)
}

// newest locates the highest revision of the timeline.
func (l *locator) newest(ctx context.Context) (*Located, error) {
	if l.blocked != nil {
		return nil, l.blocked
	}
	t := l.line
	w, ok := LastWindow(l.windows, t)
	// Without the newest snapshot, the data that only snapshots contain (users, alarms) would silently be
	// older: a person must decide that.
	newest := l.newestSnapshot(t)
	if why := l.bad[newest.ID]; why != nil {
		advice := chooseAnother(newest.ID)
		if errors.Is(why, store.Unreadable) {
			advice = store.HintFor(why)
		}
		if ok && w.To >= newest.Revision {
			advice = hint.F("--to-revision %d starts from an older snapshot, with its users and alarms",
				w.To)
		}
		return nil, fail.New(fail.Wanting, why, advice)
	}
	if !ok {
		return nil, fail.New(fail.Wanting, fmt.Errorf("%w of timeline %s in %s", ErrNone, t, l.repo.Store()),
			hint.F("{steward backup list --all}"))
	}
	return l.locateEnd(ctx, w)
}

// locateEnd locates the highest revision of a window.
func (l *locator) locateEnd(ctx context.Context, w changelog.Window) (*Located, error) {
	err := l.refuseUndecided(w.Timeline, w.To)
	if err != nil {
		return nil, err
	}
	return (&tail{locator: l, timeline: w.Timeline, promised: w.To, bad: map[string]error{}}).locate(ctx)
}

func (l *locator) newestSnapshot(t object.Timeline) (newest repo.Entry) {
	for _, e := range l.catalog.Backups() {
		if e.Timeline == t && cmp.Or(cmp.Compare(e.Revision, newest.Revision),
			cmp.Compare(e.ID, newest.ID)) > 0 {
			newest = e
		}
	}
	return newest
}

// chooseTimeline sets line.
func (l *locator) chooseTimeline(ctx context.Context) error {
	if l.line = l.point.Timeline; l.line != (object.Timeline{}) {
		return nil
	}
	b, err := l.inventory.Default(ctx)
	l.line = b.Entry.Timeline
	if b.Untrusted() {
		l.blocked = b.Problem
	}
	return err
}

// LastWindow returns the window of a timeline that reaches the highest revision.
func LastWindow(ws []changelog.Window, t object.Timeline) (last changelog.Window, ok bool) {
	for _, w := range ws {
		if w.Timeline == t && w.To > last.To {
			last, ok = w, true
		}
	}
	return last, ok
}

func (l *locator) byRevision(ctx context.Context) (*Located, error) {
	t, rev := l.line, l.point.Revision
	if l.point.Timeline == (object.Timeline{}) {
		switch on := changelog.WindowsHolding(l.windows, rev); {
		case len(on) == 1:
			t = on[0].Timeline
			if err := l.refuseGap(ctx, t, rev); err != nil {
				return nil, err
			}
		case len(on) > 1:
			var names []string
			for _, w := range on {
				names = append(names, w.Timeline.String())
			}
			return nil, fail.Refused(
				fmt.Errorf("revision %d is %w: it exists on the timelines %s, with different data",
					rev, changelog.ErrAmbiguous, strings.Join(names, ", ")),
				hint.F("choose one: --timeline %s (`{steward backup list}` describes them)", names[len(names)-1]))
		}
	}
	return l.cover(ctx, t, rev)
}

// cover chooses the snapshot and the segments that lead to a revision.
func (l *locator) cover(ctx context.Context, t object.Timeline, rev object.Revision) (*Located, error) {
	choose := func() (changelog.CoverPlan, error) {
		first, _ := changelog.PreferOldest(object.OnTimeline(l.catalog.Segments, t))
		return changelog.Cover(l.snaps, first, t, rev)
	}
	plan, err := choose()
	if had := len(l.catalog.Segments); err == nil {
		err = l.unfold(ctx, endFolds(plan, object.OnTimeline(l.catalog.Segments, t)))
		if err == nil && len(l.catalog.Segments) > had {
			plan, err = choose()
		}
	}
	if err == nil {
		return l.located(plan), nil
	}
	if _, ok := errors.AsType[*changelog.UnreachableError](err); !ok {
		return nil, err
	}
	advice := fail.AdviceOf(err)
	if rec, _, failed := l.repo.Marks().Recorded(ctx, t); failed == nil {
		in := func(g coord.RecordedGap) bool { return g.From <= rev && rev <= g.To }
		if i := slices.IndexFunc(rec.Gaps, in); i >= 0 {
			err = fmt.Errorf("%w (%s)", err, rec.Gaps[i].Reason)
		}
	}
	for id, why := range l.bad { // one of them might have led there
		return nil, fail.New(fail.Wanting, fmt.Errorf("%w; %s cannot be read, such as that of %s: %w", err,
			term.Counted(len(l.bad), "manifest", "manifests"), id, why), advice)
	}
	return nil, fail.Refused(err, advice)
}

// behindMax is how many segments after the target rebuild reads for leases.
const behindMax = 2

func (l *locator) located(p changelog.CoverPlan) *Located {
	out := &Located{
		reader:   l.reader,
		Timeline: p.Timeline, Revision: p.Revision, Snapshot: l.manifests[p.Snapshot.ID],
		Segments: p.Segments, Unreadable: l.bad, manifests: l.manifests,
		Notes: l.notes, snaps: l.snaps, segments: object.OnTimeline(l.catalog.Segments, p.Timeline),
	}
	if w, ok := LastWindow(l.windows, p.Timeline); ok {
		out.Top = w.To
	}
	if !out.Rebuilt() {
		out.At = seenAt(out.Snapshot)
		return out
	}
	for _, s := range out.segments {
		if s.First > p.Revision && len(out.Behind) < behindMax {
			out.Behind = append(out.Behind, s)
		}
	}
	slices.SortStableFunc(out.Segments,
		func(a, b object.Segment) int { return cmp.Compare(a.First, b.First) })
	return out
}

// readManifests reads the manifests of the timelines in question: only they tell how far back each snapshot
// reaches. An unreadable one is set aside; an unreachable store is an error.
func (l *locator) readManifests(ctx context.Context) error {
	only := l.point.Timeline
	l.manifests, l.bad = map[object.SnapshotID]*object.Manifest{}, map[object.SnapshotID]error{}
	untrusted := refusals{repo: l.repo}
	all, err := l.inventory.Read(ctx, slices.DeleteFunc(l.catalog.Backups(),
		func(e repo.Entry) bool { return only != object.Timeline{} && e.Timeline != only })...)
	if err != nil {
		return err
	}
	for _, b := range all {
		switch e := b.Entry; {
		case b.Untrusted():
			untrusted.add(e, b.Problem)
		case b.Problem != nil:
			l.bad[e.ID] = b.Problem
		default:
			l.manifests[e.ID] = b.Manifest
			l.snaps = append(l.snaps, changelog.Snapshot{
				Entry: e, Compact: b.Manifest.Database.CompactRevision,
			})
		}
	}
	l.siftSegments()
	usable, notes, blocked := untrusted.sift(l.catalog)
	if blocked != nil && len(usable.Backups()) == 0 {
		return blocked
	}
	l.catalog, l.notes, l.blocked = usable, append(l.notes, notes...), blocked
	l.windows = changelog.Windows(l.snaps, l.catalog.Segments)
	return nil
}

// withoutForgedBackups returns the catalog without the backups whose signers are ruled out.
func withoutForgedBackups(ctx context.Context, inv *timeline.Inventory, c *repo.Catalog,
) (*repo.Catalog, error) {
	all, err := inv.Read(ctx, c.Backups()...)
	forged := map[object.SnapshotID]bool{}
	for _, b := range all {
		forged[b.Entry.ID] = inv.Repo.Trust().PassOverError(b.Problem)
	}
	return WithoutEntries(c, func(e repo.Entry) bool { return forged[e.ID] }), err
}

// traces are all objects of a repository's timelines, restorable or not.
type traces struct {
	catalog  *repo.Catalog
	recorded []coord.Recorded // also of recorders that have not stored anything yet
}

// currentBeside returns the timeline that continues now if that is another one than t, and zero otherwise:
// that of the newest backup, or the one that was recorded last.
func (tr traces) currentBeside(t object.Timeline) object.Timeline {
	e, ok := tr.catalog.Newest()
	newest := e.Timeline
	// begun by a recorder, and not backed up yet
	if cut := tr.catalog.CutOf(newest.Cluster); cut > newest.Cut {
		newest.Cut = cut
	}
	if ok && newest != t {
		return newest
	}
	last, at := t, time.Time{}
	for _, rec := range tr.recorded {
		if rec.Time.After(at) {
			last, at = rec.Timeline, rec.Time
		}
	}
	if last != t && at.After(e.ID.Time()) {
		return last
	}
	return object.Timeline{}
}

// highest returns the timelines, and the highest known revision of each.
func (tr traces) highest() (all []object.Timeline, top map[object.Timeline]object.Revision) {
	top = map[object.Timeline]object.Revision{}
	add := func(t object.Timeline, r object.Revision) {
		if _, seen := top[t]; !seen {
			all = append(all, t)
		}
		top[t] = max(top[t], r)
	}
	for _, e := range tr.catalog.Entries {
		add(e.Timeline, e.Revision)
	}
	for _, s := range tr.catalog.Segments {
		add(s.Timeline, s.Last)
	}
	for _, rec := range tr.recorded {
		add(rec.Timeline, max(rec.Highest, rec.Through))
	}
	return all, top
}

// refuseGap refuses a revision that only an older timeline has, if another timeline also had a revision of
// that number: it may be in a gap there, and must not be replaced with that of the other history.
func (l *locator) refuseGap(ctx context.Context, found object.Timeline, rev object.Revision) error {
	tr := l.traces()
	current := tr.currentBeside(found)
	if current == (object.Timeline{}) {
		return nil
	}
	restored, err := ReadSuccessors(ctx, l.repo)
	if err != nil {
		return err
	}
	began := map[object.Timeline]object.Revision{} // the restored cluster's own revisions are above this one
	for _, s := range restored {
		if s.From != "" {
			began[object.Timeline{Cluster: s.ClusterID, Cut: 1}] = s.NewRevision
		}
	}
	rival := object.Timeline{}
	all, known := tr.highest()
	for _, t := range all {
		if t != found && began[t] < rev && rev <= known[t] && (rival == (object.Timeline{}) || t == current) {
			rival = t
		}
	}
	if rival == (object.Timeline{}) {
		return nil
	}
	if _, err = l.cover(ctx, rival, rev); err == nil {
		return nil // it is no gap: Holding would have found it
	}
	advice := fmt.Sprintf("--timeline %s --to-revision %d selects the other history", found, rev)
	var nearest []string
	if u, ok := errors.AsType[*changelog.UnreachableError](err); ok {
		for _, r := range []object.Revision{u.Below, u.Above} {
			if r > 0 {
				nearest = append(nearest, fmt.Sprintf("--timeline %s --to-revision %d", rival, r))
			}
		}
	}
	if len(nearest) > 0 {
		advice += fmt.Sprintf("; the nearest restore points of %s: %s", rival, strings.Join(nearest, ", or "))
	}
	return fail.New(fail.ExitCode(err),
		fmt.Errorf("%w; timeline %s also has a revision %d, of a different history", err, found, rev),
		hint.F("%s (`{steward backup list}` shows both)", advice))
}
