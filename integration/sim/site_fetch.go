package sim

import (
	"os"
	"path/filepath"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lives"
	"etcd-steward/restore"
)

// A fetch is one request for the data of a point. It leaves a database at path.
type fetch struct {
	*site
	repo *repo.Repo
	at   point.Point
	path string
}

func (s *site) Fetch(r lives.Request) lives.Outcome {
	defer s.yield()
	f := &fetch{site: s, path: s.newPath()}
	f.at.Time, f.at.Revision = r.Time, object.Revision(r.Revision)
	defer func() { check(os.RemoveAll(f.path)) }()
	if r.Revision != 0 {
		check(f.at.Timeline.UnmarshalText([]byte(r.Timeline)))
	}
	from := s.w.bucket
	if r.FromCopy {
		from = s.second
	}
	f.repo, _ = s.openRepo(from, r.On, false)
	at, err := f.choose(r)
	out := outcomeOf(err)
	if err == nil {
		out.Point = lives.Point{Timeline: at.Timeline.String(), Revision: int64(at.Revision)}
	}
	if err == nil && r.Way != lives.Show {
		out.Snapshot, out.Data = int64(at.SnapshotRevision), must(lives.ReadDatabase(f.path))
	}
	return out
}

func (f *fetch) choose(r lives.Request) (none point.Resolved, _ error) {
	switch r.Way {
	case lives.Restore:
		return f.restoreOn(r.On)
	case lives.Show:
		d, err := backup.Show(f.ctx, f.repo, point.Newest)
		if err != nil {
			return none, err
		}
		return point.Resolved{Timeline: d.Manifest.Timeline}, nil
	case lives.Export:
		if f.at == (point.Point{}) {
			f.at.ID = point.Newest
		}
		o := backup.ExportOptions{Repo: f.repo, Point: f.at, Identities: f.identities, To: f.path}
		exported, err := backup.Export(f.ctx, o)
		if err != nil {
			return none, err
		}
		return exported.Point, nil
	}
	l, err := point.Locate(f.ctx, f.repo, f.at, point.Options{Identities: f.identities})
	if err != nil {
		return none, err
	}
	return f.rebuild(l)
}

func (f *fetch) rebuild(l *point.Located) (point.Resolved, error) {
	_, err := l.Materialise(f.ctx, point.MaterialiseOptions{Path: f.path})
	return l.Resolved(), err
}

// restoreOn only rebuilds the planned point for Spare: executing the plan would write to the store.
func (f *fetch) restoreOn(m lives.Machine) (none point.Resolved, _ error) {
	dir := filepath.Join(f.w.Spool, "data"+f.newName())
	defer func() { check(os.RemoveAll(dir)) }()
	plan, err := restore.Prepare(f.ctx, restore.Options{
		Repo: f.repo, Point: f.at, Identities: f.identities, DataDir: dir,
		InitialClusterToken: filepath.Base(dir), // no seed decides the default
	})
	if err != nil {
		return none, err
	}
	if m == lives.Spare {
		return f.rebuild(plan.Located())
	}
	res, err := plan.Execute(f.ctx)
	if err != nil {
		return none, err
	}
	check(os.WriteFile(f.path, must(os.ReadFile(lives.DatabaseIn(dir))), 0o600))
	f.disks[lives.Restored] = disk{readFile(f.path), raft{uint64(res.ClusterID), uint64(res.MemberID), 1}}
	return *res.Source.Point, nil
}
