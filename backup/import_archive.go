package backup

import (
	"context"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/internal/backup/anyfile"
	"etcd-steward/internal/backup/crondir"
	"etcd-steward/internal/backup/lineage"
)

// An Addition is a sealed file of an imported directory, on its way into the archive.
type Addition struct {
	Archive *lineage.Archive
	File    *anyfile.File
	Facts   crondir.FileFacts
}

// addToArchive stores a file after checking all of it. The file is compared with no backup, and does not
// claim the repository for its cluster.
func (o *ImportOptions) addToArchive(ctx context.Context, a *Addition) (*manifest.Manifest, error) {
	full, err := checkSealed(ctx, a.File)
	if err != nil {
		return nil, anyfile.Wanting(err)
	}
	m, err := o.upload(ctx, a.File, full, a.Archive.TimelineFor(full.Info.Revision))
	if err != nil {
		return nil, err
	}
	err = a.Archive.NoteFile(ctx, lineage.NewArchivedFile(m, a.Facts))
	if err != nil {
		return m, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}
