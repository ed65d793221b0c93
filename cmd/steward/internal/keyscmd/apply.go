package keyscmd

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/cmd/steward/internal/past"
	"etcd-steward/cmd/steward/internal/putback"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

type applyOptions struct {
	rangeOptions
	overwrite bool
	deletedAt int64
	point     command.PointOptions
	file      fromfile.Options
	standby   command.StandbyOptions
}

func applyCommand() *command.Spec {
	o := new(applyOptions)
	return &command.Spec{
		Name: "apply", Summary: "put keys back into the running cluster", Args: rangeArgs, AnyArgs: true,
		Usage: "steward keys apply KEY [RANGE_END] [--prefix] [flags]",
		Help:  "Shows what it will write, and asks. It creates the keys that are missing, and deletes none.",
		Details: `The keys are those of a restore point, by default the newest. Keys that have another value now stay as
they are, unless you pass --overwrite, which takes a backup first. Keys with a lease are left out. If a client
changes a key meanwhile, its change stays, and the exit code is 3. After an interruption, the same command
finishes the work. docs/restore/keys.md explains it.`,
		Examples: []string{
			"steward keys apply /app/ --prefix --to-time -15m",
			"steward keys apply /app/config --overwrite --to-revision 4790",
		},
		Flags: slices.Concat(o.selectionFlags(), []*command.Flag{
			command.Int64(&o.deletedAt, "deleted-at", "only the keys that this `REVISION` deleted, as they were before").
				DefaultText("none"),
			command.Bool(&o.overwrite, "overwrite", "also give existing keys their earlier values"),
		}, o.point.Flags(), o.file.Flags(), command.Rare(append(o.standby.Flags(), o.hexFlag())...)),
		Uses:    command.Reading | command.Changing | command.Spool | command.State | command.DryRun,
		Changes: command.ChangesSystem,
		Run:     o.run,
	}
}

// An applyRun is one run of `keys apply`, and its answer in JSON.
type applyRun struct {
	Point    point.Resolved `json:"point"`
	Compared int64          `json:"compared_revision"`
	DryRun   bool           `json:"dry_run"`
	Resumed  bool           `json:"resumed"`
	// Backup is the one that was taken before anything was overwritten.
	Backup string `json:"backup,omitempty"`
	*putback.Outcome

	session *command.Session
	given   *applyOptions
	job     putback.Job
	journal *putback.Journal
	// The running cluster.
	cluster   object.ClusterID
	endpoints []string
}

func (o *applyOptions) run(ctx context.Context, s *command.Session) (err error) {
	command.BoundMemory()
	r := &applyRun{session: s, given: o, DryRun: true, job: putback.Job{Overwrite: o.overwrite}}
	r.job.Range, err = o.keyRange(s.Call)
	if err != nil {
		return err
	}
	at, err := o.restorePoint(s.Call)
	if err != nil {
		return err
	}
	sides := &past.Sides{}
	defer func() { err = errors.Join(err, sides.Close()) }()
	at, err = r.connect(ctx, sides, at)
	if err == nil {
		err = r.openPoint(ctx, sides, at)
	}
	if err == nil {
		r.Outcome, err = r.job.Plan(ctx)
	}
	if err == nil {
		err = r.proceed(ctx)
	}
	_, isObject := errors.AsType[*putback.KubernetesError](err)
	if isObject {
		return fail.Refused(err,
			hint.F("only its API server should write it; to bring objects back: {steward kube apply --help}"))
	}
	return err
}

func (o *applyOptions) restorePoint(c *command.Call) (point.Point, error) {
	at, err := o.point.Point(c)
	switch {
	case err != nil || !c.Given(&o.deletedAt):
	case c.Given(&o.point.ID, &o.point.Revision, &o.point.Time):
		err = c.Usage("--deleted-at cannot be combined with --id, --to-revision or --to-time")
	case o.deletedAt < 2:
		err = c.Usage("--deleted-at %d: want 2 or more", o.deletedAt)
	default:
		at.Revision = object.Revision(o.deletedAt - 1)
	}
	return at, err
}

// connect reaches the cluster before anything is downloaded. It returns the point of an interrupted run
// instead of the given one.
func (r *applyRun) connect(ctx context.Context, sides *past.Sides, at point.Point) (point.Point, error) {
	s := r.session
	etcd, err := s.Access()
	if err != nil {
		return at, err
	}
	r.job.KV, err = sides.Connect(ctx, etcd)
	if err != nil {
		return at, err
	}
	first, cancel := context.WithTimeout(ctx, past.LiveTimeout)
	defer cancel()
	cluster, now, err := r.job.Now(first)
	if err != nil {
		return at, past.Unreachable(etcd, err)
	}
	r.cluster, r.endpoints = object.ClusterID(cluster), etcd.Endpoints
	typed := s.Again(&s.Flags.Yes, &s.Flags.DryRun).String()
	r.journal, err = putback.OpenJournal(journalDir(s), cluster, typed)
	if err != nil {
		return at, fail.Hint(err, "to begin anew, remove it")
	}
	// A cluster that is behind the journal was restored since.
	r.Resumed = !r.journal.Began.IsZero() && r.journal.Compared <= now
	if r.Resumed {
		s.Note("finishing the run of %s; to begin anew, remove %s", term.Time(r.journal.Began), r.journal.Path())
		at = point.Point{Timeline: r.journal.Timeline, Revision: r.journal.Revision, Without: at.Without}
	} else {
		r.journal.Began, r.journal.Compared, r.journal.After = time.Now().UTC(), now, nil
	}
	r.Compared, r.job.Compared, r.job.After = r.journal.Compared, r.journal.Compared, r.journal.After
	return at, nil
}

// journalDir is in the user's cache for somebody who cannot use the machine's state directory.
func journalDir(s *command.Session) string {
	const name = "keys-apply"
	cache, err := os.UserCacheDir()
	if err == nil && os.Geteuid() != 0 && s.StateDir() == command.DefaultState {
		return filepath.Join(cache, "steward", name)
	}
	return filepath.Join(s.StateDir(), name)
}

func (r *applyRun) openPoint(ctx context.Context, sides *past.Sides, at point.Point) (err error) {
	s, o := r.session, r.given
	sides.Repo, err = o.file.OpenRepo(ctx, s, &o.standby, source.Read(at))
	if err != nil {
		return err
	}
	l, err := sides.Repo.Locate(ctx, at)
	if fail.ExitCode(err) == fail.Unsafe && s.Given(&o.deletedAt) { // its hint is about other flags
		return fail.Hint(err, hint.F("%s; for the stored deletions: {steward keys history --deleted %s}",
			waitForLog, o.file.Args()))
	}
	if err != nil {
		return err
	}
	r.Point, r.journal.Timeline, r.journal.Revision = l.Resolved(), l.Timeline, l.Revision
	s.NotePoint("from ", r.Point)
	r.noteTarget()
	if s.Given(&o.deletedAt) {
		deletion := point.Point{Timeline: l.Timeline, Revision: l.Revision + 1, Without: at.Without}
		r.job.Selects, err = deletedBy(ctx, sides.Repo, deletion, r.job.Range)
		if err != nil {
			return err
		}
	}
	err = sides.OpenViews(ctx, l, nil)
	r.job.Stored = sides.Before
	return err
}

// deletedBy returns a test for the keys that a revision has deleted.
func deletedBy(ctx context.Context, r *past.Repo, at point.Point, within keys.Range,
) (func([]byte) bool, error) {
	span, err := r.LocateSpan(ctx, at, at)
	if err != nil {
		return nil, err
	}
	seed, deleted := maphash.MakeSeed(), map[uint64]bool{} // sums take less memory than keys
	for change, err := range r.Changes(ctx, span, within) {
		if err != nil {
			return nil, err
		}
		if change.Deleted && change.Revision == at.Revision {
			deleted[maphash.Bytes(seed, change.KeyValue.Key)] = true
		}
	}
	return func(key []byte) bool { return deleted[maphash.Bytes(seed, key)] }, nil
}

// proceed shows the plan, and executes it if the user agrees.
func (r *applyRun) proceed(ctx context.Context) error {
	s := r.session
	switch {
	case r.Total() == 0 && !r.Resumed:
		return r.nothingStored()
	case s.Flags.DryRun:
		return r.answer()
	case r.Writes() == 0:
		r.DryRun = false
		return errors.Join(r.answer(), r.journal.Finish())
	}
	err := r.checkQuota(ctx)
	if err == nil && !s.Flags.Yes {
		err = s.Preview(r.print)
	}
	if err == nil {
		err = s.Confirm(ctx, fmt.Sprintf("Write %s?", term.Counted(r.Writes(), "key", "keys")))
	}
	if err == nil && r.Overwritten.Count > 0 && !r.Resumed {
		err = r.backUp(ctx)
	}
	if err != nil {
		return err
	}
	return r.execute(ctx)
}

// backUp uses a directory of this machine if there is no store.
func (r *applyRun) backUp(ctx context.Context) error {
	s, isLocal := r.session, r.session.NoStore()
	err := s.UseLocalStore()
	if err == nil {
		r.Backup, err = s.BackupNow(ctx, s.Note)
	}
	if err != nil {
		return fmt.Errorf("take a backup before overwriting: %w", err)
	}
	if isLocal {
		s.Note("the backup is in %s, and is not encrypted unless you have named a recipient", s.Config.Store)
	}
	return nil
}

func (r *applyRun) execute(ctx context.Context) error {
	_, err := rootdir.MakeState(filepath.Dir(r.journal.Path()))
	if err == nil {
		err = r.journal.Save()
	}
	if errors.Is(err, fs.ErrPermission) {
		return fail.Hint(err, "choose a --state-dir that you can write to")
	}
	if err != nil {
		return err
	}
	r.DryRun = false
	r.Outcome, err = r.job.Run(ctx, r.journal.Advance)
	if err == nil {
		return errors.Join(r.answer(), r.journal.Finish())
	}
	r.session.Note("at least %s written; to finish: %s", term.Counted(r.Writes(), "key was", "keys were"),
		r.session.Again())
	switch {
	case errors.Is(err, rpctypes.ErrNoSpace):
		err = fail.Hint(err, hint.F("etcd accepts no writes until you type: {steward nospace}"))
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		err = fail.Hint(err, "pass a --user whose role may write these keys")
	}
	return errors.Join(err, r.journal.Save())
}
