package screen

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/verify"
)

func TestOneScale(t *testing.T) {
	now := time.Now()
	drills := []marks.Drill{{Snapshot: "drilled", OK: true, At: now}, {Snapshot: "failed", At: now}}
	for want, b := range map[string]verify.Backup{
		"proven":        {ID: "failed"},
		"deep, 0s ago":  {ID: "drilled", Verified: &marks.Verification{Level: marks.LevelBytes, OK: true, At: now}},
		"FAILED 0s ago": {ID: "drilled", Verified: &marks.Verification{At: now}},
	} {
		if got := LastVerified(WithDrills(b, drills), manifest.Proven, now); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	reach := []verify.Reach{
		{Level: marks.LevelProven, To: 4},
		{Level: marks.LevelRebuilt, To: 6},
		{Level: marks.LevelContent, To: 9},
	}
	if got := LogReach(reach, 9); got != "deep to 6, database" {
		t.Errorf("the change log has %q", got)
	}
}
