package notify

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// TestGoldenLedger reads the ledgers that earlier versions wrote (integration/release).
func TestGoldenLedger(t *testing.T) {
	t.Parallel()
	archives, _ := filepath.Glob("../../../../integration/release/testdata/golden/*.tar.gz")
	ledgers := 0
	for _, archive := range archives {
		dir := t.TempDir()
		untar := exec.CommandContext(t.Context(), "tar", "-C", dir, "-xzf", archive)
		if out, err := untar.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", archive, err, out)
		}
		if _, err := os.Stat(dir + "/store/main/" + ledgerKey); err != nil {
			continue
		}
		ledgers++
		l, _, err := readLedger(t.Context(), openGolden(t, dir).Documents())
		if e := l["no-answer/"]; err != nil || !e.Open || e.At.IsZero() || e.Seen["m1"].IsZero() {
			t.Errorf("%s: the ledger is %+v, %v", archive, l, err)
		}
	}
	if ledgers == 0 {
		t.Error("no golden repository has a ledger")
	}
}

// openGolden opens an unpacked golden repository. Only what its host has signed counts.
func openGolden(t *testing.T, dir string) *repo.Repo {
	t.Helper()
	line, _ := os.ReadFile(dir + "/host")
	pin, err := trust.ParsePin(strings.TrimSpace(string(line)))
	if err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(t.Context(), store.Config{URL: dir + "/store"})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	policy := &trust.Policy{Ring: &trust.Ring{}}
	policy.Ring.Add(pin, trust.Host)
	return r.Trusting(policy)
}
