package daemon

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/standby"
)

// TestStandbyRest checks the share of a core, and its bound.
func TestStandbyRest(t *testing.T) {
	if rest := restAfter(3*time.Second, 10*time.Second); rest != 110*time.Second {
		t.Errorf("after 3 s of CPU in 10 s: %v", rest)
	}
	if rest := restAfter(time.Hour, time.Hour); rest != standbyRestMax {
		t.Errorf("after an hour: %v", rest)
	}
}

// TestStandbyAnnounced checks that a divergence is announced, outlasts a failed update, and cannot be
// resolved by a daemon without a standby.
func TestStandbyAnnounced(t *testing.T) {
	c, log, now := &clusterState{}, slog.New(slog.DiscardHandler), time.Now()
	if !c.observation("h", now).Unknown(kindStandby) {
		t.Error("a daemon without a standby claims to know")
	}
	c.standby.configure(t.TempDir() + "/missing")
	c.standby.record(standby.Status{Updated: now, Divergence: &standby.Divergence{Hash: 0xabc}}, nil, log)
	c.standby.record(standby.Status{}, syscall.EROFS, log)
	seen := c.observation("h", now)
	if len(seen.Problems) != 1 || !strings.Contains(seen.Problems[0].Text, "00000abc") ||
		seen.Unknown(seen.Problems[0].Kind) {
		t.Errorf("problems: %+v", seen.Problems)
	}
}
