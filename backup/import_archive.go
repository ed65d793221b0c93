package backup

import (
	"context"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// An Addition is a sealed file of an imported directory, on its way into the archive.
type Addition struct {
	Archive *timeline.Archive
	File    *foreign.File
	Facts   crondir.FileFacts
}

// addToArchive stores a file after checking all of it. The file is compared with no backup, and does not
// claim the repository for its cluster.
func (o *ImportOptions) addToArchive(ctx context.Context, a *Addition) (*object.Manifest, error) {
	full, err := checkSealed(ctx, a.File)
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	m, err := o.upload(ctx, a.File, full, a.Archive.TimelineFor(full.Info.Revision))
	if err != nil {
		return nil, err
	}
	err = a.Archive.NoteFile(ctx, timeline.NewArchivedFile(m, a.Facts))
	if err != nil {
		return m, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}
