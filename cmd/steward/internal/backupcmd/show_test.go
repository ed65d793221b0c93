package backupcmd

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

func TestShowNamesExtraSnapshot(t *testing.T) {
	m, _ := repotest.NewManifest(object.Timeline{Cluster: 1, Cut: 1}, 5, time.Now())
	for id, want := range map[object.SnapshotID]bool{m.ID: false, m.ID.AsExtra(): true} {
		m.ID = id
		screen := strings.Join(describe(&backup.Description{Manifest: m}, time.Now()), "\n")
		if strings.Contains(screen, "outgrown") != want {
			t.Errorf("extra: %v, but it shows:\n%s", want, screen)
		}
	}
}
