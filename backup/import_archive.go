package backup

import (
	"context"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/backup/anyfile"
	"etcd-steward/internal/backup/lineage"
)

// ImportToArchive adds a sealed file to the archive of o.Repo, after checking all of it. The file is compared
// with no backup, and does not claim the repository for its cluster. It is for steward's own commands.
func ImportToArchive(ctx context.Context, o ImportOptions, a *lineage.Archive, f *anyfile.File,
	facts lineage.FileFacts,
) (file lineage.ArchivedFile, _ error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := requireDecision(o.Recipients, o.Unencrypted); err != nil {
		return file, err
	}
	full, err := checkSealed(ctx, f)
	if err != nil {
		return file, err
	}
	m, err := o.upload(ctx, f, full, a.TimelineFor(full.Info.Revision))
	if err != nil {
		return file, err
	}
	file.FileFacts = facts
	file.Entry = repo.Entry{Timeline: m.Timeline, Revision: m.Database.Revision, ID: m.ID}
	if err := a.NoteFile(ctx, file); err != nil {
		return file, err
	}
	return file, o.Repo.PutManifest(ctx, m)
}
