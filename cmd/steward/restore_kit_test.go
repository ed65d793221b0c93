package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// TestForgedKit types `steward restore kit` against a store in which an attacker has put a newer kit. It is
// used neither with the host's key pinned nor without; only below a directory can a person insist.
func TestForgedKit(t *testing.T) {
	st, dir := repotest.FileStore(t)
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	work := t.TempDir()
	identity := filepath.Join(work, "identity")
	if err := os.WriteFile(identity, []byte(id.String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	m1, mallory := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m1")
	for ago, by := range map[time.Duration]repotest.Host{time.Hour: m1, time.Minute: mallory} {
		text := "good"
		if by == mallory {
			text = "forged"
		}
		k := kit.Kit{Host: "m1", Entries: []kit.Entry{
			{Path: "/etc/etcd.env", Mode: 0o600, Owner: "root", Group: "root", Data: []byte(text)},
		}}
		archive, err := k.Archive()
		if err != nil {
			t.Fatal(err)
		}
		r, err := repo.Open(t.Context(), st, "main")
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := kit.StoreOf(r.Trusting(by.Policy(by)).Documents()).Put(t.Context(), "m1", archive,
			[]age.Recipient{id.Recipient()}, time.Now().Add(-ago)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("HOME", work) // no key of its own, no configuration
	t.Setenv("XDG_STATE_HOME", "")
	for name, c := range map[string]struct {
		args []string
		code fail.Code
		says string
		text string
	}{
		"no pin":   {nil, fail.Unsafe, `--trust "m1 ` + mallory.Pin().Key.String(), ""},
		"pinned":   {[]string{"--trust", m1.Pin().String()}, fail.OK, "1 file written", "good"},
		"insisted": {[]string{"--allow-unsigned", "a test"}, fail.OK, "1 file written", "forged"},
		"machine":  {[]string{"--allow-unsigned", "a test"}, fail.Usage, "needs --to DIR", ""},
	} {
		t.Run(name, func(t *testing.T) {
			to := filepath.Join(t.TempDir(), "kit")
			args := append([]string{
				"steward", "restore", "kit", "--host", "m1", "--store", dir, "--cluster", "main", "--yes",
				"--identity", identity, "--config", filepath.Join(work, "none.yaml"),
			}, c.args...)
			if name != "machine" {
				args = append(args, "--to", to)
			}
			if err := os.WriteFile(filepath.Join(work, "none.yaml"), []byte("{}\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			if code := run(args, strings.NewReader(""), &out, &out); code != c.code ||
				!strings.Contains(out.String(), c.says) {
				t.Errorf("exit code %d, want %d and %q:\n%s", code, c.code, c.says, out.String())
			}
			text, err := os.ReadFile(filepath.Join(to, "etc/etcd.env"))
			if string(text) != c.text || (err == nil) != (c.text != "") {
				t.Errorf("restored %q, want %q: %v", text, c.text, err)
			}
		})
	}
}
