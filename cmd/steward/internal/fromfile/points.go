package fromfile

import (
	"cmp"
	"context"

	"etcd-steward/backup/foreign"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/restore/keys"
)

// OpenRepo returns the restore points of the file, or else those of the store that is chosen for q.
func (o *Options) OpenRepo(ctx context.Context, s *command.Session, standby *command.StandbyOptions,
	q *source.Request,
) (*keys.Repo, error) {
	if err := o.Check(s.Call, &standby.Use); err != nil {
		return nil, err
	}
	if o.Name == "" {
		dir, err := standby.Dir(s)
		if err != nil {
			return nil, err
		}
		view, err := source.View(ctx, s, q)
		view.Standby, view.StandbyCache = dir, standby.Cache(s)
		return &keys.Repo{View: view}, err
	}
	f, err := o.Inspect(ctx, s)
	if err != nil {
		return nil, err
	}
	defer f.Close() // at once, so that no decrypted file survives `| head`
	return keys.OpenFile(f, cmp.Or(s.Flags.SpoolDir, foreign.TempDir()))
}

// OpenSides is OpenRepo for the sides of a comparison. a and b are files, or "" for the store.
func (o *Options) OpenSides(ctx context.Context, s *command.Session, standby *command.StandbyOptions,
	q *source.Request, a, b string,
) (first, second *keys.Repo, err error) {
	if a == b {
		first, err = (&Options{a, o.SkipHashCheck}).OpenRepo(ctx, s, standby, q)
		return first, first, err
	}
	if first, err = (&Options{a, o.SkipHashCheck && a != ""}).OpenRepo(ctx, s, standby, q); err == nil {
		second, err = (&Options{b, o.SkipHashCheck && b != ""}).OpenRepo(ctx, s, standby, q)
	}
	return first, second, err
}
