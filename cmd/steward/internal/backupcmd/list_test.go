package backupcmd

import (
	"testing"
	"time"

	"etcd-steward/backup/verify"
	"etcd-steward/internal/backup/lineage"
)

// TestByOwnDates: only a file that a person has supplied moves to its own date.
func TestByOwnDates(t *testing.T) {
	now := time.Now()
	written := now.Add(-2 * time.Hour)
	rows := []verify.Backup{{ID: "file", Time: now}, {ID: "streamed", Time: now.Add(-time.Hour)}}
	for name, c := range map[string]struct {
		file lineage.Import
		row  int
		want time.Time
	}{
		"supplied": {lineage.Import{}, 1, written},
		"variant":  {lineage.Import{Member: "m2"}, 0, now},
		"survivor": {lineage.Import{OfSurvivor: true}, 0, now},
	} {
		c.file.ID, c.file.FileTime = "file", written
		got := byOwnDates(rows, []lineage.Import{c.file})
		if got[c.row].ID != "file" || !got[c.row].Time.Equal(c.want) {
			t.Errorf("%s: got %+v, want the file in row %d, dated %v", name, got, c.row, c.want)
		}
	}
}
