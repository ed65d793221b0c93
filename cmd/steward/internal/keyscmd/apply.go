package keyscmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
)

type applyOptions struct {
	rangeOptions
	overwrite    bool
	prune        bool
	deletedAt    int64
	deletedUntil int64
	point        command.PointOptions
	file         source.File
	standby      session.StandbyOptions
}

func applyCommand() *command.Spec {
	o := new(applyOptions)
	return &command.Spec{
		Name: "apply", Summary: "put keys back into the running cluster", Args: rangeArgs, AnyArgs: true,
		Usage: "steward keys apply KEY [RANGE_END] [--prefix] [flags]",
		Help:  "Shows what it will write, and asks. By default it only creates the keys that are missing.",
		Details: `The keys are those of a restore point, by default the newest. Keys that have another value now stay as
they are, unless you pass --overwrite. Those that the point lacks stay, unless you pass --prune. Both take a
safety backup first, and a second backup at the end unless stewardd stores the repair. Later runs use those
backups only if --id names them. Keys with a lease are left out. At the
end, the cluster is compared with the restore point. If a client has changed a key meanwhile, its change
stays, and the exit code is 3. After an interruption, the same command finishes the work.
docs/restore/keys.md explains it.`,
		Examples: []string{
			"steward keys apply /app/ --prefix --to-time -15m",
			"steward keys apply /app/config --overwrite --to-revision 4790",
		},
		Flags: slices.Concat(o.selectionFlags(), []*command.Flag{
			command.Int64(&o.deletedAt, "deleted-at", "only the keys that this `REVISION` deleted, as they were before").
				DefaultText("none"),
			command.Bool(&o.overwrite, "overwrite", "also give existing keys their earlier values"),
			command.Bool(&o.prune, "prune", "also delete the keys that the restore point lacks"),
		}, o.point.Flags(), command.FileFlags(&o.file),
			command.Rare(append(command.StandbyFlags(&o.standby), o.hexFlag(),
				command.Int64(&o.deletedUntil, "deleted-until", "with --deleted-at, also those deleted up to this `REVISION`").
					DefaultText("none"))...)),
		Uses:    command.Reading | command.Changing | command.Spool | command.State | command.DryRun,
		Changes: session.ChangesSystem,
		Run:     command.Searching(o.run),
	}
}

// An applyRun is one run of `keys apply`, and its answer in JSON.
type applyRun struct {
	Point    point.Resolved `json:"point"`
	Compared int64          `json:"compared_revision"`
	DryRun   bool           `json:"dry_run"`
	Resumed  bool           `json:"resumed"`
	// Backup is the one that was taken before anything was overwritten or deleted.
	Backup string `json:"backup,omitempty"`
	// RepairBackup was taken afterwards, since no recorder had stored the repair.
	RepairBackup object.SnapshotID `json:"repair_backup,omitempty"`
	*keys.PutBackOutcome

	session *command.Call
	given   *applyOptions
	job     keys.PutBackJob
	stored  *keys.Repo
	// journal is this run's, and replaces lastRun before the first write. isRepeat reports that both were
	// asked for the same point.
	journal  keys.LastPutBack
	lastRun  *keys.LastPutBack
	isRepeat bool
	// isNewest is set if nobody has chosen the point.
	isNewest bool
	// previewed are the lists that are already on the screen.
	previewed []keyList
	// The running cluster.
	cluster   object.ClusterID
	endpoints []string
}

func (o *applyOptions) run(ctx context.Context, s *command.Call) (err error) {
	session.BoundMemory()
	r := &applyRun{session: s, given: o, DryRun: true}
	r.job = keys.PutBackJob{Overwrite: o.overwrite, Prune: o.prune}
	r.job.Range, err = o.keyRange(s)
	if err != nil {
		return err
	}
	at, err := o.restorePoint(s)
	if err != nil {
		return err
	}
	sides := &keys.Sides{}
	defer func() { err = errors.Join(err, sides.Close()) }()
	at, err = r.connect(ctx, sides, at)
	if err == nil {
		err = r.openPoint(ctx, sides, at)
	}
	if err == nil {
		r.PutBackOutcome, err = r.job.Plan(ctx)
	}
	if err == nil {
		err = r.proceed(ctx)
	}
	_, isObject := errors.AsType[*keys.KubernetesError](err)
	if isObject {
		return fail.Refused(err,
			hint.F("only its API server should write it; to bring objects back: {steward kube apply --help}"))
	}
	return err
}

// connect reaches the cluster before anything is downloaded. It returns the point of an interrupted run
// instead of the given one.
func (r *applyRun) connect(ctx context.Context, sides *keys.Sides, at point.Point) (point.Point, error) {
	s := r.session
	etcd, err := s.Access()
	if err != nil {
		return at, err
	}
	r.job.KV, err = sides.Connect(ctx, etcd)
	if err != nil {
		return at, err
	}
	first, cancel := context.WithTimeout(ctx, keys.LiveTimeout)
	defer cancel()
	cluster, now, err := r.job.Now(first)
	if err != nil {
		return at, keys.ExplainUnreachable(etcd, err)
	}
	r.cluster, r.endpoints = object.ClusterID(cluster), etcd.Endpoints
	at, err = r.openJournal(at, now)
	r.Compared = r.journal.Compared
	r.job.Compared = r.journal.Compared
	r.job.After = r.journal.After
	return at, err
}

// proceed shows the plan, and executes it if the user agrees.
func (r *applyRun) proceed(ctx context.Context) error {
	s := r.session
	switch {
	case r.Total() == 0 && (!r.job.Prune || !r.isRepeat && r.Extra.Count == 0): // a prune can leave no key
		return r.nothingStored()
	case r.Writes() == 0:
		return r.finishIdle(ctx)
	case s.Flags.DryRun:
		return r.answer()
	}
	err := r.checkQuota(ctx)
	if err == nil {
		err = s.PreviewUnlessYes(r.preview)
	}
	if err == nil {
		err = s.Confirm(ctx, r.question())
	}
	if err != nil {
		return err
	}
	if _, err := rootdir.MakeState(journalDir(s)); err != nil {
		return fail.Hint(err, "choose a --state-dir that you can write to, and no other user can change")
	}
	// An interrupted run may have had no reason for a backup, since its journal does not tell of --prune.
	if r.Overwritten.Count > 0 && !r.Resumed || r.Deleted.Count > 0 {
		err = r.backUp(ctx)
	}
	if err != nil {
		return fmt.Errorf("take a safety backup: %w", err)
	}
	return r.execute(ctx)
}

// finishIdle ends a run that has nothing to write.
func (r *applyRun) finishIdle(ctx context.Context) error {
	r.DryRun = r.session.Flags.DryRun
	if r.Resumed && !r.DryRun {
		return r.finish(ctx)
	}
	err := errors.Join(r.storeRepair(ctx), r.answer())
	isNewestSnapshot := r.given.file.Name == "" && source.BackupID(r.given.point.ID) == point.Newest
	if err == nil && (r.isNewest || isNewestSnapshot) {
		return r.explainIdleRun(ctx)
	}
	return err
}

// backUp takes a safety backup. It uses a directory of this machine if there is no store.
func (r *applyRun) backUp(ctx context.Context) error {
	s := r.session
	m, err := s.SafetyBackup(ctx)
	if err != nil {
		return err
	}
	if int64(m.Database.Revision) < r.Compared || m.Timeline.Cluster != r.cluster { // a follower can lag
		return fail.Refused(fmt.Errorf("backup %s lacks revision %d of cluster %s; nothing was changed", m.ID,
			r.Compared, r.cluster), hint.F("repeat the command once all members agree: {steward health}"))
	}
	r.Backup = string(m.ID)
	return nil
}

// storeRepair does nothing for a command that takes no safety backups.
func (r *applyRun) storeRepair(ctx context.Context) (err error) {
	if !r.job.Overwrite && !r.job.Prune {
		return nil
	}
	repair := session.Repair{Again: r.repeatCommand(), Now: func(ctx context.Context) (uint64, int64, error) {
		ctx, cancel := context.WithTimeout(ctx, keys.LiveTimeout)
		defer cancel()
		return r.job.Now(ctx)
	}}
	if repair.DryRun = r.DryRun; r.Resumed {
		repair.Resumed = r.journal.Began
	}
	r.RepairBackup, err = r.session.StoreRepair(ctx, repair)
	return err
}

// finish leaves the journal open until the repair is stored, so that a repeat resumes with that.
func (r *applyRun) finish(ctx context.Context) error {
	if err := r.storeRepair(ctx); err != nil {
		return errors.Join(err, r.journal.Save(), r.answer())
	}
	return errors.Join(r.journal.Finish(r.Measured), r.answer())
}

func (r *applyRun) execute(ctx context.Context) error {
	err := r.journal.Save()
	if err != nil {
		return err
	}
	r.DryRun = false
	r.PutBackOutcome, err = r.job.Run(ctx, r.journal.Advance)
	if err == nil {
		return r.finish(ctx)
	}
	switch {
	case errors.Is(err, rpctypes.ErrNoSpace):
		err = fail.Hint(err, hint.F("etcd accepts no writes until you type: {steward nospace}"))
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		err = fail.Hint(err, "pass a --user whose role may write these keys")
	}
	if r.Writes() == 0 && !r.Unanswered && !r.Resumed {
		r.session.Note("no key was written; to repeat: %s", r.repeatCommand())
		return errors.Join(err, r.lastRun.Save())
	}
	r.session.Note("at least %s changed; to finish: %s", term.Counted(r.Writes(), "key was", "keys were"),
		r.repeatCommand())
	return errors.Join(err, r.journal.Save(), r.storeRepair(ctx))
}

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
		append(s.Repeat(&o.deletedAt, &o.deletedUntil, &o.file.Name), s.Retype(session.Store.Flag)...))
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
func journalDir(s *command.Call) string {
	const name = "keys-apply"
	cache, err := os.UserCacheDir()
	if err == nil && os.Geteuid() != 0 && s.StateDir() == session.DefaultState &&
		rootdir.CheckWritable(filepath.Join(cache, "steward")) == nil {
		return filepath.Join(cache, "steward", name)
	}
	return filepath.Join(s.StateDir(), name)
}

func (r *applyRun) openPoint(ctx context.Context, sides *keys.Sides, at point.Point) (err error) {
	s, o := r.session, r.given
	q := &source.Request{Use: source.Reading, Point: at, PutsBack: true}
	sides.Repo, err = o.file.OpenRepo(ctx, s.Session, &o.standby, q)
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
