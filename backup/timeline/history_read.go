package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// timelineReaders is how many timelines are read at once.
const timelineReaders = 16

// A line is what counts of one timeline.
type line struct {
	side        Side
	first, last *object.Manifest // nil before its first snapshot
	mark        coord.Recorded
	began       time.Time
	// beyondGap reports that the recorder has skipped revisions since the last snapshot, so nothing shows
	// whose history it records now.
	beyondGap bool
	// unreadAt is the time of a backup with an unreadable manifest, if no other backup counts.
	unreadAt time.Time

	// received is when the store got the first backup, by its own clock.
	received time.Time
	backups  []repo.Entry
	// logged is the end of the change log, if the catalog or readFirstWrites has shown it. A mark lags by up
	// to a minute.
	logged object.Revision
	// confirmed is its last snapshot that a member without a quorum has not sent; "" if there is none.
	confirmed object.SnapshotID

	members  membersNote
	origin   *originNote
	accepted *acceptNote
	rollback *rollbackNote
	// notedLate reports that the origin was noted after the first snapshot.
	notedLate bool
	// audited reports that accepted comes from a trusted entry of the audit log.
	audited bool
	files   []Import
	rank    Rank
	// contradicts is that of Placement.
	contradicts bool

	standing  standing
	cause     string
	restore   *restoreNote // which explains it
	heldUntil time.Time
}

// ReadHistory reads at most two manifests, the mark and the notes of each timeline, unless some do not count.
// Any kind of catalog will do.
func ReadHistory(ctx context.Context, r *repo.Repo, c *repo.Catalog) (*History, error) {
	h := &History{repo: r, now: time.Now(), noted: map[string]time.Time{}, hasSnapshots: len(c.Entries) > 0}
	if err := h.read(ctx, c); err != nil {
		return nil, fmt.Errorf("compare the timelines: %w", err)
	}
	h.judge()
	accepted, err := h.readAudited(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the audit log: %w", err)
	}
	if accepted {
		h.judge()
	}
	isOutdated, err := h.findOutdated(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the changes that follow a restore: %w", err)
	}
	if isOutdated {
		h.judge()
	}
	if err := h.readFirstWrites(ctx); err != nil {
		return nil, fmt.Errorf("list the change log of the restored cluster: %w", err)
	}
	return h, nil
}

// InCatalog returns the timelines that have a backup or a mark, by cluster and cut. Those of the archive are
// no history, even if the catalog includes them.
func InCatalog(c *repo.Catalog) []object.Timeline {
	return slices.DeleteFunc(timelinesOf(c), object.IsArchive)
}

func timelinesOf(c *repo.Catalog) []object.Timeline {
	all := slices.Clone(c.Recorded)
	for _, e := range c.Entries {
		all = append(all, e.Timeline)
	}
	slices.SortFunc(all, func(a, b object.Timeline) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Cut, b.Cut))
	})
	return slices.Compact(all)
}

func (h *History) read(ctx context.Context, c *repo.Catalog) error {
	timelines := InCatalog(c)
	if len(timelines) == 0 {
		return nil
	}
	if err := h.readShared(ctx, c); err != nil {
		return err
	}
	backups := map[object.Timeline][]repo.Entry{}
	for _, e := range c.Backups() {
		backups[e.Timeline] = append(backups[e.Timeline], e)
	}
	all := make([]*line, len(timelines))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(timelineReaders)
	for i, t := range timelines {
		g.Go(func() (err error) {
			all[i], err = h.readLine(ctx, t, backups[t], slices.Contains(c.Recorded, t))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, s := range slices.Backward(c.Segments) {
		l := find(all, s.Timeline)
		if l != nil && s.Last > max(l.side.Revision, l.logged) && h.IsEvidence(h.repo.JudgeSegment(s)) {
			l.logged = s.Last
		}
	}
	h.order(all)
	return nil
}

func (h *History) readLine(ctx context.Context, t object.Timeline, backups []repo.Entry, marked bool,
) (l *line, err error) {
	l = &line{side: Side{Timeline: t}, backups: backups}
	if l.first, l.began, err = h.firstCounting(ctx, backups); err != nil {
		return nil, err
	}
	if l.first != nil {
		isFirst := func(e repo.Entry) bool { return e.ID == l.first.ID }
		l.received = backups[max(0, slices.IndexFunc(backups, isFirst))].Stored()
	}
	if l.last, l.side.Time = l.first, l.began; l.first != nil && len(backups) > 1 {
		slices.SortFunc(backups, func(a, b repo.Entry) int {
			return cmp.Or(cmp.Compare(b.Revision, a.Revision), cmp.Compare(b.ID, a.ID))
		})
		if l.last, l.side.Time, err = h.firstCounting(ctx, backups); err != nil {
			return nil, err
		}
	}
	l.confirmed, err = h.lastConfirmed(ctx, l.last, backups)
	if err != nil {
		return nil, err
	}
	if marked {
		if l.mark, err = h.readMark(ctx, t); err != nil {
			return nil, err
		}
	}
	if l.last == nil {
		l.first, l.began = nil, cmp.Or(l.mark.Time, h.now)
		l.side.Time, l.side.Revision = l.began, l.mark.Highest
	} else {
		l.measure()
	}
	if err := h.readNotes(ctx, l, backups); err != nil {
		return nil, err
	}
	ofCluster := l.rank == RankProven || l.rank == "" && !h.has(noteKey(t, importKind))
	if l.first == nil && len(backups) > 0 && ofCluster {
		l.unreadAt, err = h.unreadAt(ctx, backups[len(backups)-1])
	}
	return l, err
}

// lastConfirmed searches from a manifest on, which may be nil. The backups begin with the highest revision.
func (h *History) lastConfirmed(ctx context.Context, m *object.Manifest, backups []repo.Entry,
) (_ object.SnapshotID, err error) {
	for m != nil && !m.Source.Quorum && !IsImport(m) {
		backups = backups[1+slices.IndexFunc(backups, func(e repo.Entry) bool { return e.ID == m.ID }):]
		m, _, err = h.firstCounting(ctx, backups)
	}
	if m == nil {
		return "", err
	}
	return m.ID, nil
}

// measure sets how far a line with a snapshot reaches.
func (l *line) measure() {
	db := l.last.Database
	l.side.Keys, l.side.KeysAt = db.Keys, db.Revision
	l.side.Revision = reachOf(db.Revision, l.mark.Through, l.mark.Gaps)
	l.beyondGap = slices.ContainsFunc(l.mark.Gaps,
		func(g coord.RecordedGap) bool { return g.To > db.Revision })
	if !l.beyondGap && l.mark.Time.After(l.side.Time) {
		l.side.Time = l.mark.Time
	}
}

// firstCounting returns the first manifest that counts, and the time of its backup; nil if none does.
func (h *History) firstCounting(ctx context.Context, backups []repo.Entry,
) (*object.Manifest, time.Time, error) {
	for {
		i, m, err := repo.FirstThatCounts(ctx, h.repo, backups, true)
		if err != nil || i < 0 {
			return nil, time.Time{}, err
		}
		if h.Hears(m.Signed) {
			return m, backups[i].Time(), nil
		}
		backups = backups[i+1:]
	}
}

// Hears reports whether a signer counts. Who overrides signatures can restore every backup, and so must
// see every break.
func (h *History) Hears(v trust.Verdict) bool {
	return h.repo.Trust().Obeys(v) || h.repo.Trust().Override() != ""
}

// readMark returns a recorder's mark; zero if there is none that counts.
func (h *History) readMark(ctx context.Context, t object.Timeline) (coord.Recorded, error) {
	mark, _, err := h.repo.Marks().Recorded(ctx, t)
	// Until keys are pinned, that also returns the marks of keys that are not on the roster.
	if p := h.repo.Trust(); err == nil && p != nil && !p.Decided() && p.RosterKey != (trust.Key{}) {
		if doc, _, err := h.readSigned(ctx, coord.RecordedKey(t)); doc == nil {
			return coord.Recorded{}, err
		}
	}
	if object.Unusable(err) {
		return coord.Recorded{}, nil
	}
	return mark, h.deferRefusal(cmp.Or(err, h.repo.Documents().Refused(coord.RecordedKey(t))))
}

// order sorts the lines so that each follows those that it is known to have come after. Only the rest is
// left to the dates of their oldest backups, which pruning and wrong clocks change.
func (h *History) order(byCut []*line) {
	placed := map[*line]bool{}
	var place func(l *line)
	place = func(l *line) {
		if l == nil || placed[l] {
			return
		}
		placed[l] = true
		for _, before := range h.predecessors(l, byCut) {
			place(before)
		}
		h.add(l, byCut)
	}
	byDate := slices.Clone(byCut)
	slices.SortStableFunc(byDate, func(a, b *line) int { return a.began.Compare(b.began) })
	for _, l := range byDate {
		place(l)
	}
}

// predecessors returns the lines that existed when one began; nil for one that is gone.
func (h *History) predecessors(l *line, byCut []*line) (all []*line) {
	t := l.side.Timeline
	i := slices.Index(byCut, l)
	if i > 0 && byCut[i-1].side.Timeline.Cluster == t.Cluster {
		all = append(all, byCut[i-1])
	}
	if l.origin != nil {
		all = append(all, find(byCut, l.origin.After))
	}
	for _, r := range h.restores {
		if r.Cluster == t.Cluster && r.from.Cluster != t.Cluster && t.Cut == 1 {
			all = append(all, find(byCut, r.from))
		}
	}
	return all
}

// add files a line under the live histories or the imports. Imports at which a break began are the earlier
// side of that break, so they are judged and kept as a live history is.
func (h *History) add(l *line, all []*line) {
	breaksFromIt := func(later *line) bool {
		return later.origin != nil && later.origin.Cause != "" && later.origin.After == l.side.Timeline
	}
	if !l.unreadAt.IsZero() {
		h.unreadable = append(h.unreadable, l)
	}
	switch {
	case l.last == nil && (l.mark.Timeline.Cut == 0 || l.mark.Ended != ""):
	case l.hasOnlyImports() && !slices.ContainsFunc(all, breaksFromIt):
		h.imports = append(h.imports, l)
	default:
		h.lines = append(h.lines, l)
	}
}
