package backup

import (
	"context"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/internal/aside"
	"etcd-steward/internal/backup/anyfile"
	"etcd-steward/internal/backup/archiving"
	"etcd-steward/internal/backup/lineage"
)

// addition is set by `steward backup create --from-dir`.
type addition = aside.Value[*archiving.Addition] //nolint:unused // aside.Of reads it

// addToArchive stores a file after checking all of it. The file is compared with no backup, and does not
// claim the repository for its cluster.
func (o *ImportOptions) addToArchive(ctx context.Context, a *archiving.Addition) (*manifest.Manifest, error) {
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
