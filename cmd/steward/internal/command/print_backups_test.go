package command

import (
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
)

func TestOneScale(t *testing.T) {
	now := time.Now()
	drills := []coord.Drill{{Snapshot: "drilled", OK: true, At: now}, {Snapshot: "failed", At: now}}
	for want, b := range map[string]verify.Backup{
		"proven":        {ID: "failed"},
		"deep, 0s ago":  {ID: "drilled", Verified: &coord.Verification{Level: coord.LevelBytes, OK: true, At: now}},
		"FAILED 0s ago": {ID: "drilled", Verified: &coord.Verification{At: now}},
	} {
		if got := LastVerified(VerificationWithDrills(b, drills), object.Proven, now); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	reach := []verify.Reach{
		{Level: coord.LevelProven, To: 4},
		{Level: coord.LevelRebuilt, To: 6},
		{Level: coord.LevelContent, To: 9},
	}
	if got := LogVerifyReach(reach, 9); got != "deep to 6, database" {
		t.Errorf("the change log has %q", got)
	}
}
