package daemon

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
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
		if strings.Join(got, " ") != want || o.Unknown("backup-old") != backupsUnknown || !o.Unknown("lag") {
			t.Errorf("got %q (backups unknown: %t), want %q", got, o.Unknown("backup-old"), want)
		}
	}
	expect("", true)
	c.storeFailed(errors.New("unreachable"))
	expect("backup-old/ backup-store/", true) // the first is sent only after maxAge
	c.storeAnswered(holding{})
	expect("backup-none/", false)
	snapshot.start()
	expect("", false)
	snapshot.fail("etcd", errors.New("stream interrupted"))
	expect("job-failing/snapshot", false)
	snapshot.succeed(time.Second)
	expect("", false) // the listing is older than the backup
	bad := heldSince(now.Add(-2 * time.Hour))
	bad.backup.VerifiedOK, bad.backup.Rehearsal.Failure = false, "keys differ"
	c.storeAnswered(bad)
	expect("verify-failed/ drill-failed/ backup-old/", false)
	c.storeAnswered(heldSince(now))
	h.updateFindings([]health.Finding{
		{Severity: health.Warning, Kind: "unreachable", Member: "m2"},
		{Severity: health.Critical, Kind: "lag", Member: "m3"},
		{Severity: health.Critical, Kind: "tls"},
	}, now)
	expect("lag/m3 tls/m1", false)
}

func TestStoreNeverRead(t *testing.T) {
	s := newState()
	s.cluster("main").storeFailed(errors.New("wrong key"))
	if jobs := s.document(time.Now()).Clusters[0].Jobs; len(jobs) != 1 || jobs[0].Failing.IsZero() {
		t.Errorf("got %+v, want a failing job", jobs)
	}
	s.cluster("main").storeAnswered(holding{})
	if jobs := s.document(time.Now()).Clusters[0].Jobs; len(jobs) != 0 {
		t.Errorf("after an answer: %+v", jobs)
	}
}
