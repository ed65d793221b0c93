package command

import (
	"cmp"
	"context"
	"os"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/term"
)

// Searching wraps a command that reads keys or objects of the change log. Its queries share one listing and
// one download of each segment, use the indexes, and show their progress.
func Searching(run func(context.Context, *Session) error) func(context.Context, *Session) error {
	return func(ctx context.Context, s *Session) error {
		dir, err := s.Silent().SpoolDir() // the search reports a directory that it cannot use
		if err != nil || os.MkdirAll(dir, 0o700) != nil {
			dir = foreign.TempDir()
		}
		ctx, cache := repo.WithSegmentCache(ctx, dir)
		defer cache.Close()
		cache.KeepListings()
		return run(s.ShowProgress(changelog.AllowIndexes(ctx)), s)
	}
}

// ShowProgress returns a context whose listings and searches draw bars. Those are on standard error, so they
// also appear with -o json.
func (c *Call) ShowProgress(ctx context.Context) context.Context {
	c.Bars = cmp.Or(c.Bars, term.NewBars(c.Stderr))
	return term.WithProgress(ctx, c.Bars)
}
