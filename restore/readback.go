package restore

import (
	"context"
	"os"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/internal/probe"
)

// ReadbackOptions name the repository and the members that were restored from it.
type ReadbackOptions struct {
	Repo       *repo.Repo
	Identities []age.Identity
	Origin     Origin
	// Without is point.Point.Without, as the restore had it.
	Without string
	// Scratch is the directory for the rebuilt database.
	Scratch string
	// StandbyCache is the Dir of a standby.Cache.
	StandbyCache string

	Access probe.Access
	// View is a survey of the origin's cluster, and Members are those to verify.
	View    *probe.View
	Members []probe.Member

	Progress point.Progress
	// Located is called with the restore point before it is fetched.
	Located func(point.Resolved)
	Note    func(string)
}

// A ReadbackResult has the restore point, and how each member compares with it.
type ReadbackResult struct {
	Origin
	// HashKV is the one that a restore from the store prints.
	HashKV uint32 `json:"hash_kv"`
	// ProvenAt is the newest revision at which the point has the HashKV that a member reported; 0 if its
	// segments have none.
	ProvenAt object.Revision  `json:"proven_at,omitempty"`
	Members  []ReadbackMember `json:"members"`
}

// ReadBack verifies the members. One that differs or cannot be read is in the result, and is no error. Damaged
// backups, and a change log that contradicts a recorded HashKV, are fail.Wanting.
func ReadBack(ctx context.Context, o ReadbackOptions) (res ReadbackResult, err error) {
	res.Origin = o.Origin
	at := point.Point{ID: o.Origin.Snapshot, Revision: o.Origin.Revision, Without: o.Without}
	l, err := point.Locate(ctx, o.Repo, at, point.Options{Identities: o.Identities})
	if err == nil {
		err = l.NeedIdentity(o.Identities)
	}
	if err != nil {
		return res, err
	}
	o.Located(l.Resolved())
	_, growth := l.Growth()
	dir, err := rebuild.NewScratchDir(o.Scratch, l.Snapshot.ContentSize()+growth)
	if err != nil {
		return res, err
	}
	defer dir.Remove(&err)
	rebuilt, err := rebuildPoint(ctx, o, l, dir.File)
	if err != nil {
		return res, err
	}
	res.ProvenAt = point.RebuiltFrom(rebuilt).ProvenAt
	err = dbfile.Read(dir.File.Name(), func(f *dbfile.File) error {
		info, err := f.Summary()
		if err != nil {
			return err
		}
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() (err error) {
			res.HashKV, err = f.HashKV(ctx, info.Revision, info.CompactRevision)
			return err
		})
		g.Go(func() (err error) {
			res.Members, err = compareMembers(ctx, o, f, info)
			return err
		})
		return g.Wait()
	})
	return res, err
}

// rebuildPoint writes the point's database to f.
func rebuildPoint(ctx context.Context, o ReadbackOptions, l *point.Located, f *os.File) (*rebuild.Result, error) {
	m := l.Snapshot
	cache := standby.Cache{Dir: o.StandbyCache, Identities: o.Identities, Progress: o.Progress, Note: o.Note}
	cached, err := cache.Fetch(ctx, m, f)
	if err == nil && !cached {
		err = rebuild.FetchSnapshot(ctx, o.Repo, m, f, o.Identities, o.Progress.Stage("fetch", m.Object.Size), false)
	}
	if err != nil {
		return nil, damage.Wanting(ctx, err)
	}
	if err := f.Truncate(m.Database.Size); err != nil {
		return nil, err
	}
	return l.Forward(ctx, point.MaterialiseOptions{Path: f.Name(), Progress: o.Progress})
}
