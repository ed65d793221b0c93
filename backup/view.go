package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"sync"

	"filippo.io/age"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ViewOptions are the options for reading keys without restoring. Encrypted backups need Identities.
type ViewOptions struct {
	Repo       *repo.Repo
	Identities []age.Identity
	// Scratch is the directory for the decrypted snapshot.
	Scratch string
	// Standby is the directory of a standby, from which a snapshot is taken if it holds that one. Its owner
	// is trusted not to forge it.
	Standby string
	// StandbyCache is the Dir of a standby.Cache, which is tried next.
	StandbyCache string
	Progress     point.Progress
	// Note is called with notes about the result; nil ignores them.
	Note   func(string)
	Limits query.Limits
}

func (o *ViewOptions) tell(notes []string) {
	for _, n := range notes {
		if o.Note != nil {
			o.Note(n)
		}
	}
}

// View is a snapshot opened for reading keys. It is decrypted into a file without a name, which disappears
// with the process.
type View struct {
	options ViewOptions
	file    *dbfile.File
	id      object.SnapshotID
	// checked has each *point.Located whose log was found to continue the file.
	checked sync.Map
}

// OpenView fetches a snapshot and checks every byte. The caller must close the view.
func OpenView(ctx context.Context, m *object.Manifest, o ViewOptions) (_ *View, err error) {
	if err := (&point.Located{Snapshot: m}).NeedIdentity(o.Identities); err != nil {
		return nil, err
	}
	s, err := rebuild.NewScratchDir(o.Scratch, m.ContentSize())
	if err != nil {
		return nil, err
	}
	defer s.Remove(&err) // the open file remains usable
	path := s.Unlink()
	if err := o.fetchSnapshot(ctx, m, s.File); err != nil {
		return nil, wantingSnapshot(ctx, err, "(--id)")
	}
	f, err := dbfile.Open(path)
	if err != nil {
		return nil, wantingSnapshot(ctx, fmt.Errorf("backup %s: %w", m.ID, err), "(--id)")
	}
	return &View{options: o, file: f, id: m.ID}, nil
}

// OpenFileView opens a db file, for points and spans whose snapshot has no ID. The file may then be removed.
func OpenFileView(path string) (*View, error) {
	f, err := dbfile.Open(path)
	if err != nil {
		return nil, err
	}
	return &View{file: f}, nil
}

// wantingSnapshot is damage.Wanting for an error about a snapshot, where an earlier one may still be good.
// how says where a person names that one.
func wantingSnapshot(ctx context.Context, err error, how string) error {
	if err = damage.Wanting(ctx, err); fail.ExitCode(err) != fail.Wanting || !fail.AdviceOf(err).IsZero() ||
		!store.HintFor(err).IsZero() {
		return err
	}
	return fail.Hint(err, hint.F("choose an earlier snapshot %s, with --to-revision for the changes after it; `{steward backup list}` shows both", how))
}

// fetchSnapshot writes a snapshot to f: from the standby if possible, else from the store.
func (o *ViewOptions) fetchSnapshot(ctx context.Context, m *object.Manifest, f *os.File) error {
	if o.Standby != "" {
		err := standby.Snapshot(ctx, o.Standby, m, f, o.Progress)
		if err == nil {
			o.tell([]string{fmt.Sprintf("backup %s read from the standby in %s", m.ID, o.Standby)})
			return nil
		}
		if err := cmp.Or(ctx.Err(), f.Truncate(0)); err != nil {
			return err
		}
		o.tell([]string{fmt.Sprintf("standby's database not used: %v", err)})
	}
	note := func(n string) { o.tell([]string{n}) }
	cache := standby.Cache{Dir: o.StandbyCache, Identities: o.Identities, Progress: o.Progress, Note: note}
	if cached, err := cache.Fetch(ctx, m, f); err != nil {
		return err
	} else if cached {
		note(fmt.Sprintf("backup %s read from the standby's cache", m.ID))
		return nil
	}
	return rebuild.FetchSnapshot(ctx, o.Repo, m, f, o.Identities, o.Progress.Stage("fetch", m.Object.Size), false)
}

// Get returns the keys of a range at a restore point that begins with the view's snapshot, in order. A
// KeyValue is valid until the next one. The iteration ends after an error.
func (v *View) Get(ctx context.Context, l *point.Located, r query.Range) iter.Seq2[revision.KeyValue, error] {
	return func(yield func(revision.KeyValue, error) bool) {
		o := v.options
		err := l.NeedIdentity(o.Identities)
		told := len(l.Notes)
		if err == nil {
			err = l.Settle(ctx)
		}
		if err == nil {
			err = l.CheckJoin(ctx, v.file)
		}
		if err != nil {
			yield(revision.KeyValue{}, err)
			return
		}
		o.tell(l.Notes[told:])
		p := query.Point{
			File: v.file, Segments: rebuild.FromRepo(o.Repo, l.Segments, o.Identities),
			Revision: l.Revision, Limits: o.Limits,
		}
		_, p.IsChecked = v.checked.Load(l)
		for kv, err := range query.Get(ctx, p, r) {
			if err != nil {
				yield(kv, l.Explain(ctx, err))
				return
			}
			if !yield(kv, nil) {
				break
			}
		}
		v.checked.Store(l, nil)
	}
}

// Close frees the disk space.
func (v *View) Close() error { return v.file.Close() }

// History returns the changes of a range of keys in a span, oldest first. They can be trusted only if the
// iteration ends without an error. A Change is valid until the next one.
func History(ctx context.Context, s *point.Span, r query.Range, o ViewOptions,
) iter.Seq2[query.Change, error] {
	return (&View{options: o}).History(ctx, s, r)
}

// History is like the function History, but does not fetch the view's snapshot again.
func (v *View) History(ctx context.Context, s *point.Span, r query.Range) iter.Seq2[query.Change, error] {
	return func(yield func(query.Change, error) bool) {
		err := v.readHistory(ctx, s, r, yield)
		if err != nil && !errors.Is(err, errStopped) {
			yield(query.Change{}, err)
		}
	}
}

// errStopped is returned if the caller ended the iteration.
var errStopped = errors.New("stopped")

func (v *View) readHistory(ctx context.Context, s *point.Span, r query.Range,
	yield func(query.Change, error) bool,
) (err error) {
	o := v.options
	notes, err := s.Settle(ctx)
	if err != nil {
		return err
	}
	o.tell(notes)
	h := query.HistoryOptions{
		First: s.First, Last: s.Last, Segments: rebuild.FromRepo(o.Repo, s.Segments, o.Identities),
		When: s.Seen(),
	}
	if s.Snapshot != nil {
		if s.Snapshot.ID != v.id {
			if v, err = OpenView(ctx, s.Snapshot, o); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, v.Close()) }()
		}
		h.File = v.file
	}
	for c, err := range query.History(ctx, h, r) {
		if err != nil {
			return point.WantingSegment(ctx, err)
		}
		if !yield(c, nil) {
			return errStopped
		}
	}
	return nil
}
