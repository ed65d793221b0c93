package command

import (
	"context"
	"os"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo"
)

// Searching wraps a command that reads keys or objects of the change log. Its queries share one listing and
// one download of each segment, use the indexes, and show their progress.
func Searching(run func(context.Context, *Call) error) func(context.Context, *Call) error {
	return func(ctx context.Context, s *Call) error {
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
