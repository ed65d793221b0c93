package daemon

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/membership/health"
)

// TestObservation checks which states are announced, and that nothing is resolved without a check.
func TestObservation(t *testing.T) {
	now := time.Now()
	c := newState().cluster("main")
	c.maxAge = time.Hour
	h, snapshot := c.keepHealth(true), c.job("snapshot")
	expect := func(want string, backupsUnknown bool) {
		t.Helper()
		o := c.observation("m1", now)
		var got []string
		for _, p := range o.Problems {
			got = append(got, p.Kind+"/"+p.Subject)
		}
		if strings.Join(got, " ") != want || o.Unknown(kindOld) != backupsUnknown || !o.Unknown("lag") {
			t.Errorf("got %q (backups unknown: %t), want %q", got, o.Unknown(kindOld), want)
		}
	}
	backupOf := func(age time.Duration) *manifest.Manifest {
		return &manifest.Manifest{ID: object.NewSnapshotID(now.Add(-age))}
	}
	expect("", true)
	c.storeFailed(errors.New("unreachable"))
	expect("backup-store/", true)
	c.storeAnswered(holding{})
	expect("backup-none/", false)
	snapshot.start()
	expect("", false)
	snapshot.fail("etcd", errors.New("stream interrupted"))
	expect("job-failing/snapshot", false)
	snapshot.succeed(time.Second)
	expect("", false) // the listing is older than the backup
	c.storeAnswered(holding{
		newest: backupOf(2 * time.Hour), verified: &marks.Verification{},
		drills: []marks.Drill{{At: now, Problem: "keys differ"}},
	})
	expect("backup-old/ verify-failed/ drill-failed/", false)
	c.storeAnswered(holding{newest: backupOf(time.Minute)})
	h.updateFindings([]health.Finding{
		{Severity: health.Warning, Kind: "unreachable", Member: "m2"},
		{Severity: health.Critical, Kind: "lag", Member: "m3"},
		{Severity: health.Critical, Kind: "tls"},
	}, now)
	expect("lag/m3 tls/m1", false)
}
