package backupcmd

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/term"
)

// TestByOwnDates: only a file that a person has supplied moves to its own date.
func TestByOwnDates(t *testing.T) {
	now := time.Now()
	written := now.Add(-2 * time.Hour)
	rows := []verify.Backup{{ID: "file", Time: now}, {ID: "streamed", Time: now.Add(-time.Hour)}}
	for name, c := range map[string]struct {
		file timeline.Import
		row  int
		want time.Time
	}{
		"supplied": {timeline.Import{}, 1, written},
		"variant":  {timeline.Import{Member: "m2"}, 0, now},
		"survivor": {timeline.Import{OfSurvivor: true}, 0, now},
	} {
		c.file.ID, c.file.FileTime = "file", written
		got := byOwnDates(rows, []timeline.Import{c.file})
		if got[c.row].ID != "file" || !got[c.row].Time.Equal(c.want) {
			t.Errorf("%s: got %+v, want the file in row %d, dated %v", name, got, c.row, c.want)
		}
	}
}

// After a restore, the list must not end with the timeline that has ended.
func TestTimelineWithoutChanges(t *testing.T) {
	old, restored := object.Timeline{Cluster: 1, Cut: 1}, object.Timeline{Cluster: 2, Cut: 1}
	l := &backup.Listing{Backups: []verify.Backup{{Timeline: restored}}, AnyMoment: &backup.AnyMoment{}}
	for i, recorded := range []backup.RecordedThrough{{Timeline: old, Ended: "restored"}, {Timeline: restored}} {
		l.AnyMoment.Recorded = append(l.AnyMoment.Recorded, recorded)
		var p term.Page
		momentsTable(&p, l, time.Now())
		if strings.Contains(p.String(), "No recorder has reported on timeline "+restored.String()) != (i == 0) {
			t.Errorf("with %d change logs:\n%s", i+1, p.String())
		}
	}
}
