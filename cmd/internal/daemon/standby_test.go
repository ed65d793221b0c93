package daemon

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/standby"
	"etcd-steward/cmd/internal/config"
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
	c, log, now := newState().cluster("main"), slog.New(slog.DiscardHandler), time.Now()
	if !c.observation("h", now).Unknown("standby-diverged") {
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

// TestStandbyDocumented checks that the daemon accepts the configuration of docs/backup/drills.md.
func TestStandbyDocumented(t *testing.T) {
	text, err := os.ReadFile("../../../docs/backup/drills.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(text), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	example = strings.NewReplacer("/etc/steward", dir, "s3://bucket/prefix", dir).Replace(example)
	if err := errors.Join(os.WriteFile(dir+"/identity", []byte(id.String()), 0o600),
		os.WriteFile(dir+"/steward.yaml", []byte(example), 0o600)); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(dir + "/steward.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if got := cfg.Clusters[0].StandbyDir(); got != "/var/lib/steward/standby/main" {
		t.Errorf("directory %q", got)
	}
}
