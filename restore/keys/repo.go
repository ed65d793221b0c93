package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"etcd-steward/backup"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
)

// Repo has any number of restore points: those of a repository, or the revisions in one file.
type Repo struct {
	View backup.ViewOptions // a file has only Scratch
	Kube kube.Options

	file *backup.View
	last point.Located // of the file
	// shared has the snapshots that Objects and Histories have open.
	shared map[object.SnapshotID]*sharedView
}

// OpenFile returns the revisions in a sealed file, which may then be closed. They share one view.
func OpenFile(f *foreign.File, scratch string) (_ *Repo, err error) {
	r := &Repo{View: backup.ViewOptions{Scratch: scratch}, last: point.Located{
		Revision: f.Revision, Top: f.Revision,
		File: point.File{Name: f.Name, Format: f.Format(), Origin: f.Origin()},
		Snapshot: &object.Manifest{
			Database: object.Database{Revision: f.Revision, CompactRevision: f.Compact},
			Object:   object.DataObject{Size: f.Stored},
		},
	}}
	r.file, err = backup.OpenFileView(f.DB)
	return r, err
}

// Locate finds a restore point.
func (r *Repo) Locate(ctx context.Context, at point.Point) (*point.Located, error) {
	if r.file == nil {
		return point.Locate(ctx, r.View.Repo, at, point.Options{Identities: r.View.Identities})
	}
	l, first := r.last, max(1, r.last.Snapshot.Database.CompactRevision)
	advice := fmt.Sprintf("it holds revisions %d to %d, and the last one is the default", first, l.Top)
	if at != (point.Point{Revision: at.Revision}) {
		return nil, fail.New(fail.Usage, errors.New("a file has no backup IDs, times, timelines or segments"), advice)
	}
	if l.Revision = cmp.Or(at.Revision, l.Top); l.Revision < first || l.Revision > l.Top {
		return nil, fail.Refused(fmt.Errorf("revision %d not found in %s", l.Revision, l.File.Name), advice)
	}
	return &l, nil
}

// LocateSpan is point.LocateSpan.
func (r *Repo) LocateSpan(ctx context.Context, since, until point.Point) (*point.Span, error) {
	if r.file == nil {
		return point.LocateSpan(ctx, r.View.Repo, since, until, point.Options{Identities: r.View.Identities})
	}
	if _, err := r.Locate(ctx, since); err != nil {
		return nil, err
	}
	end, err := r.Locate(ctx, until)
	if err != nil {
		return nil, err
	}
	if since.Revision > end.Revision {
		return nil, fail.New(fail.Usage, fmt.Errorf("revision %d is not before revision %d", since.Revision, end.Revision),
			"choose an earlier start")
	}
	return &point.Span{
		First: since.Revision, Last: end.Revision, Snapshot: end.Snapshot,
		Complete: max(since.Revision, end.Snapshot.Database.CompactRevision+1),
		Notes:    []string{"up to " + end.Resolved().String()},
	}, nil
}

// OpenView fetches the snapshot of a restore point. The caller must close the result.
func (r *Repo) OpenView(ctx context.Context, m *object.Manifest) (*backup.View, error) {
	if r.file != nil {
		return r.file, nil
	}
	return backup.OpenView(ctx, m, r.View)
}

// A sharedView is closed by its last user.
type sharedView struct {
	*backup.View
	users int
}

// Close frees the disk space, unless the view has other users.
func (v *sharedView) Close() error {
	if v.users--; v.users > 0 {
		return nil
	}
	return v.View.Close()
}

// shareView is OpenView, but does not fetch a snapshot that is still open.
func (r *Repo) shareView(ctx context.Context, m *object.Manifest) (*sharedView, error) {
	if v := r.shared[m.ID]; v != nil && v.users > 0 {
		v.users++
		return v, nil
	}
	v, err := r.OpenView(ctx, m)
	if err != nil {
		return nil, err
	}
	if r.shared == nil {
		r.shared = map[object.SnapshotID]*sharedView{}
	}
	r.shared[m.ID] = &sharedView{v, 1}
	return r.shared[m.ID], nil
}

// Changes is backup.History.
func (r *Repo) Changes(ctx context.Context, s *point.Span, of query.Range) iter.Seq2[query.Change, error] {
	if r.file != nil {
		return r.file.History(ctx, s, of)
	}
	return backup.History(ctx, s, of, r.View)
}
