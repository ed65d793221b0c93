package keyscmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
)

func (o *applyOptions) restorePoint(c *command.Call) (point.Point, error) {
	at, err := o.point.Point(c)
	switch {
	case err != nil || !c.Given(&o.deletedAt, &o.deletedUntil):
	case o.prune:
		err = c.Usage("--prune cannot be combined with --deleted-at or --deleted-until")
	case !c.Given(&o.deletedAt):
		err = c.Usage("--deleted-until requires --deleted-at")
	case c.Given(&o.point.ID, &o.point.Revision, &o.point.Time):
		err = c.Usage("--deleted-at cannot be combined with --id, --to-revision or --to-time")
	case o.deletedAt < 2:
		err = c.Usage("--deleted-at %d: want 2 or more", o.deletedAt)
	case c.Given(&o.deletedUntil) && o.deletedUntil < o.deletedAt:
		err = c.Usage("--deleted-until %d: want %d or more", o.deletedUntil, o.deletedAt)
	default:
		at.Revision = object.Revision(o.deletedAt - 1)
	}
	return at, err
}

// openJournal returns the point of an interrupted run instead of the given one. now is the cluster's
// revision.
func (r *applyRun) openJournal(at point.Point, now int64) (point.Point, error) {
	s, o := r.session, r.given
	selection := fmt.Sprintf("%q %q %q", r.job.Range.Key, r.job.Range.End,
		s.Repeat(&o.deletedAt, &o.deletedUntil, &o.file.Name, &s.Flags.Store))
	asked := strings.Join(s.Repeat(&o.point.ID, &o.point.Revision, &o.point.Time, &o.point.Timeline), " ")
	last, err := keys.OpenLastPutBack(journalDir(s), uint64(r.cluster), selection)
	if err != nil {
		return at, fail.Hint(err, "to begin anew, remove it")
	}
	r.isRepeat = last.Describes(now) && (asked == last.Asked || at == last.Point(at.Without))
	r.Resumed = r.isRepeat && last.Ended == 0 && last.Overwrite == o.overwrite
	r.lastRun = last
	r.journal = *last
	if r.Resumed {
		s.Note("finishing the run of %s; to begin anew, remove %s", term.Time(last.Began), last.Path())
		return last.Point(at.Without), nil
	}
	if r.isRepeat { // after a printed repeat, the first command is still recognized
		asked = last.Asked
	}
	r.journal.Begin(asked, o.overwrite, now)
	return at, nil
}

// journalDir is below the state directory. Only root can use the default one, so other users get their cache,
// unless that is unusable too, as in a pod.
func journalDir(s *command.Session) string {
	const name = "keys-apply"
	cache, err := os.UserCacheDir()
	if err == nil && os.Geteuid() != 0 && s.StateDir() == command.DefaultState &&
		rootdir.CheckWritable(filepath.Join(cache, "steward")) == nil {
		return filepath.Join(cache, "steward", name)
	}
	return filepath.Join(s.StateDir(), name)
}

func (r *applyRun) openPoint(ctx context.Context, sides *keys.Sides, at point.Point) (err error) {
	s, o := r.session, r.given
	q := &source.Request{Use: source.Reading, Point: at, PutsBack: true}
	sides.Repo, err = o.file.OpenRepo(ctx, s, &o.standby, q)
	if err != nil {
		return err
	}
	at = q.Point
	l, err := sides.Repo.Locate(ctx, at)
	if err == nil && r.keepsLastPoint(at, l) {
		s.Note("keeping the point of the run of %s, which revision %d could undo; --to-revision %[2]d selects that",
			term.Time(r.lastRun.Began), l.Revision)
		at = r.lastRun.Point(at.Without)
		l, err = sides.Repo.Locate(ctx, at)
	}
	if err != nil {
		return r.adviseOnDeletion(err)
	}
	r.Point = l.Resolved()
	r.journal.Pin(at, l)
	r.stored = sides.Repo
	r.isNewest = o.file.Name == "" && isDefault(at)
	s.NotePoint("from ", r.Point)
	r.noteTarget()
	if s.Given(&o.deletedAt) {
		r.job.Selects, err = r.selectDeleted(ctx)
		if err != nil {
			return err
		}
	}
	err = sides.OpenViews(ctx, l, nil)
	r.job.Stored = sides.Before
	return err
}

func isDefault(at point.Point) bool { return at.ID == "" && at.Revision == 0 && at.Time.IsZero() }

// keepsLastPoint reports whether a point has moved on to one that would undo the last run. The end of the
// change log is no person's choice, so it must not undo a run that has named its point either.
func (r *applyRun) keepsLastPoint(at point.Point, l *point.Located) bool {
	isEndOfLog := isDefault(at) && l.Rebuilt() && r.lastRun.Describes(r.Compared)
	return (r.isRepeat || isEndOfLog) && r.lastRun.IsUndoneBy(l)
}

// adviseOnDeletion replaces the hint for a revision that is not stored, which is about other flags.
func (r *applyRun) adviseOnDeletion(err error) error {
	if fail.ExitCode(err) != fail.Unsafe || !r.session.Given(&r.given.deletedAt) {
		return err
	}
	return fail.Hint(err, hint.F("%s; for the stored deletions: {steward keys history --deleted %s}",
		waitForLog, r.given.file.Args()))
}

// repeatCommand returns this run's command with the point that it has used.
func (r *applyRun) repeatCommand() hint.Text {
	s, at := r.session, &r.given.point
	var named []string
	if r.journal.Snapshot != "" {
		named = append(named, "--id", string(r.journal.Snapshot))
	}
	if !s.Given(&r.given.deletedAt) {
		named = append(named, "--to-revision", fmt.Sprint(r.journal.Revision))
	}
	if r.journal.Timeline != (object.Timeline{}) {
		named = append(named, "--timeline", r.journal.Timeline.String())
	}
	others := s.RepeatAll(&at.ID, &at.Revision, &at.Time, &at.Timeline, &s.Flags.DryRun)
	return hint.F("{steward keys apply %s}", withKeys(s.Arguments, others, named))
}
