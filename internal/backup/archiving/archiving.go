// Package archiving carries a file of an imported directory from the command to backup.Import.
package archiving

import (
	"etcd-steward/internal/backup/anyfile"
	"etcd-steward/internal/backup/crondir"
	"etcd-steward/internal/backup/lineage"
)

// An Addition is a sealed file of the directory on its way into the archive. backup.ImportOptions carry it,
// in place of a file's name.
type Addition struct {
	Archive *lineage.Archive
	File    *anyfile.File
	Facts   crondir.FileFacts
}
