package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
)

// A Search is a command that reads a part of the stored history, and names what it has left out.
type Search struct {
	Session *session.Session
	Repo    *keys.Repo
	// With returns the command for the same keys or objects, with these flags.
	With func(flags ...string) hint.Text
}

// namedTimelines bounds the notes. Any writer can store many timelines.
const namedTimelines = 10

// Conclude names what the spans, the oldest first, leave out of a window. A verdict that nothing was found
// then says so too. flags are the typed ones, without those of the window.
func (s Search) Conclude(ctx context.Context, w keys.Window, spans []*point.Span, verdict error,
	flags []string,
) error {
	if s.Repo.View.Repo == nil || verdict != nil && fail.ExitCode(verdict) != fail.Wanting {
		return verdict
	}
	since := w.Since.Time
	if w.Since.Revision != 0 {
		since = spans[0].Seen()(ctx, w.Since.Revision).After
	} else if !since.IsZero() { // unlike --from-time, --since may precede a timeline
		flags = append(flags, "--since", since.UTC().Format(time.RFC3339))
	}
	var omitted []hint.Text
	searched := map[object.Timeline]bool{}
	for _, span := range spans {
		if span.First == 0 && !searched[span.Timeline] {
			end, err := s.Repo.LastBefore(ctx, span, w.Until.Without)
			if end.Revision > 0 && (err != nil || !span.Seen()(ctx, end.Revision).By.Before(since)) {
				omitted = append(omitted, hint.F("the history before a gap: %s", s.With(append(flags,
					"--timeline", end.Timeline.String(), "--to-revision", fmt.Sprint(end.Revision))...)))
			}
		}
		searched[span.Timeline] = true
	}
	if w.Until.Timeline == (object.Timeline{}) {
		omitted = append(omitted, s.others(ctx, flags, func(t object.Timeline, at time.Time) bool {
			return !searched[t] && !at.Before(since)
		})...)
	}
	for _, what := range omitted {
		s.Session.Note("not searched: %s", what)
	}
	if verdict == nil || len(omitted) == 0 {
		return verdict
	}
	return session.Wanting(hint.F("search what is named above; %s", fail.AdviceOf(verdict)),
		"%v; not all of the stored history was searched", verdict)
}

// NoteUncompared names the timelines that went on after a, apart from that of the later side. That side is
// the point to, located as b, or the live cluster if b is nil.
func (s Search) NoteUncompared(ctx context.Context, a, b *point.Located, to point.Point) {
	later := cmp.Or(a.Current, a.Timeline)
	if b != nil {
		later = b.Timeline
	}
	isChosen := to.Timeline == later || later == a.Timeline && to != point.Point{Without: to.Without}
	if isChosen || a.File.Name != "" || b != nil && b.File.Name != "" {
		return
	}
	from := []string{"--from-timeline", a.Timeline.String()}
	for _, what := range s.others(ctx, from, func(t object.Timeline, at time.Time) bool {
		if t == a.Timeline {
			return t != later && a.Revision < a.Top
		}
		return t != later && t.Cut != 0 && at.After(a.AsOf)
	}) {
		s.Session.Note("not compared: %s", what)
	}
}

// others describes the timelines of which a wanted object was stored, the latest first. It goes by the
// listing, so that no kind of timeline is forgotten. Files of imported directories have the zero timeline.
func (s Search) others(ctx context.Context, flags []string, wanted func(object.Timeline, time.Time) bool,
) (all []hint.Text) {
	inv, err := timeline.TakeInventory(ctx, s.Repo.View.Repo)
	var archive *timeline.Archive
	if err == nil {
		archive, err = timeline.ReadArchive(ctx, inv.Repo, inv.Catalog)
	}
	if err != nil {
		return []hint.Text{hint.F("any other timelines: %v", err)}
	}
	last := map[object.Timeline]time.Time{}
	add := func(t object.Timeline, at time.Time) {
		if wanted(t, at) && at.After(last[t]) {
			last[t] = at
		}
	}
	for _, e := range inv.Catalog.Backups() {
		add(e.Timeline, e.Time())
	}
	for _, segment := range repo.WithoutForgedSegments(inv.Repo, inv.Catalog).Segments {
		add(segment.Timeline, segment.Time())
	}
	latestFirst := func(a, b object.Timeline) int { return last[b].Compare(last[a]) }
	timelines := slices.SortedFunc(maps.Keys(last), latestFirst)
	for _, t := range timelines[:min(len(timelines), namedTimelines)] {
		how := s.With(append(flags, "--timeline", t.String())...)
		if len(inv.On(t)) == 0 {
			how = hint.Plain("it has no snapshot yet")
		}
		all = append(all, hint.F("timeline %s up to %s: %s", t, term.Time(last[t]), how))
	}
	isWanted := func(f timeline.ArchivedFile) bool { return wanted(object.Timeline{}, f.Time) }
	if len(timelines) > namedTimelines || slices.ContainsFunc(archive.Files, isWanted) {
		all = append(all, hint.F("imported files or older timelines: {steward backup list}"))
	}
	return all
}

// WarnOfBreaks says that a backup that has just been taken is not what a restore would use. An error means
// that this is unknown. A copy that cannot be compared is only a warning: it must not fail a backup.
func WarnOfBreaks(ctx context.Context, s *session.Session, r *repo.Repo) (warned bool, err error) {
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return false, err
	}
	breaks := inv.History.Open()
	if len(breaks) == 0 && len(s.Config.Stores().Spares()) > 0 {
		if c := storesOf(s).contradicting(ctx, inv); c != nil {
			breaks = append(breaks, c.comparison.Break)
			breaks[0].Cause = c.cause()
		}
	}
	switch why := inv.History.Unchecked(); {
	case inv.Branched() && !inv.History.Established():
		return false, errors.New("no manifest is readable and trusted")
	case len(breaks) == 0 && why != "":
		s.Alert("data may be lost: %s", why)
		s.Note("if this cluster has the right data, repeat the command with --adopt")
		return true, errors.New(why)
	case len(breaks) == 0:
		return false, nil
	case breaks[0].Stray != "": // this backup is of the other cluster, which needs no decision
		s.Alert("the etcd on %s has another history, and is not backed up: %s; see `%s`", breaks[0].Stray,
			breaks[0].Cause, hint.F("{steward health}"))
		return true, nil
	}
	s.Alert("the backups have a break in history: %s", breaks[0].Cause)
	s.Note("  before the break: %s", breaks[0].Before)
	for _, b := range breaks {
		s.Note("  after the break: %s", b.After)
	}
	s.Note("if data were lost: %s", hint.F("{steward restore plan %s}", s.StoreArgs()))
	s.Note("if this cluster has the right data, repeat the command with --adopt")
	return true, nil
}

// passOverSafetyBackups keeps "newest" and times from meaning a backup of an undo. One can still be the
// base of a revision that was named, or that the change log has recorded since.
func (src *Source) passOverSafetyBackups(ctx context.Context) error {
	at := src.Point
	if at.Revision != 0 || at.ID != "" && at.ID != point.Newest {
		return nil
	}
	passed := map[object.SnapshotID]bool{}
	src.inventory.PassedOver = passed
	var newest *point.Located
	var selects []string // the newest backup of each role
	named := map[point.UndoRole]bool{}
	for {
		l, unlocated := src.locate(ctx, src.Repo)
		role := point.NoUndoRole
		if unlocated == nil && !l.Rebuilt() {
			var err error
			role, err = point.UndoRoleOf(ctx, src.Repo, l.Snapshot)
			if err != nil {
				return err
			}
		}
		if role == point.NoUndoRole {
			return src.reportPassedOver(newest, l, unlocated, strings.Join(selects, ", and "))
		}
		passed[l.Snapshot.ID] = true
		if newest == nil {
			newest = l
		}
		if !named[role] {
			named[role] = true
			selects = slices.Insert(selects, 0, fmt.Sprintf("--id %s selects the state %s (revision %d)",
				l.Snapshot.ID, roleWords[role], l.Revision))
		}
	}
}

var roleWords = map[point.UndoRole]string{point.BeforeUndo: "before an undo", point.AfterUndo: "after an undo"}

// reportPassedOver gets the newest backup of an undo, if any, and the result of the search without them.
func (src *Source) reportPassedOver(newest, instead *point.Located, unlocated error, selects string) error {
	if newest == nil || instead != nil && instead.Revision == newest.Revision {
		return nil
	}
	what := term.Counted(len(src.inventory.PassedOver), "backup", "backups") + " that an undo has taken"
	if errors.Is(unlocated, point.ErrNone) {
		return session.Wanting(selects, "the store has only %s", what)
	}
	src.session.Note("passing over %s; %s", what, selects)
	return nil
}

// ShareReads returns a context whose queries of the change log share one listing and one download of each
// segment. The caller closes the cache.
func ShareReads(ctx context.Context, s *session.Session) (context.Context, *repo.SegmentCache) {
	dir, err := s.Silent().SpoolDir() // the search reports a directory that it cannot use
	if err != nil || os.MkdirAll(dir, 0o700) != nil {
		dir = foreign.TempDir()
	}
	ctx, cache := repo.WithSegmentCache(ctx, dir)
	cache.KeepListings()
	return ctx, cache
}
