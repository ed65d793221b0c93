package daemon

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/daemon/page"
)

// archiveAgain is how often the dates of unchanged files are read. Their notes are large, and seldom change.
const archiveAgain = time.Hour

// An archiveReader reads the files that were imported from directories, for the page.
type archiveReader struct {
	entries []repo.Entry
	at      time.Time
	files   []page.File
}

// read returns the files of a catalog. After an error, the page keeps the files that were read last.
func (a *archiveReader) read(ctx context.Context, r *repo.Repo, c *repo.Catalog) []page.File {
	entries := timeline.ArchiveOf(c).Backups()
	isSame := slices.EqualFunc(entries, a.entries, func(x, y repo.Entry) bool { return x.ID == y.ID })
	if isSame && time.Since(a.at) < archiveAgain {
		return a.files
	}
	archive, err := timeline.ReadArchive(ctx, r, c)
	if err != nil || timeline.OrderFiles(ctx, r, archive.Files) != nil {
		return a.files
	}
	*a = archiveReader{entries: entries, at: time.Now()}
	for _, f := range slices.Backward(archive.Files) {
		a.files = append(a.files, page.File{
			Name: f.Name, Revision: int64(f.Entry.Revision), Date: f.Time, IsGuess: f.IsGuess(),
		})
	}
	return a.files
}
