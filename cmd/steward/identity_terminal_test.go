package main

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
)

// TestIdentityOnlyIfEncrypted checks that a person is not asked for a key that nothing needs.
func TestIdentityOnlyIfEncrypted(t *testing.T) {
	t.Parallel()
	etcd, dir := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), t.TempDir()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	env := []string{
		"STEWARD_CONFIG=" + os.DevNull, "STEWARD_STORE=" + t.TempDir(), "HOME=" + dir, "STATE_DIRECTORY=" + dir,
		"CACHE_DIRECTORY=" + dir, "STEWARD_STATE=" + dir, "ETCDCTL_ENDPOINTS=" + etcd.Endpoint(0),
	}
	const question, done = "Age secret key", "dry run"
	for _, c := range []struct{ flag, want string }{
		{"--no-encryption", done}, {"--recipient=" + id.Recipient().String(), question},
	} {
		create, _, said := onTerminal(t, env, "backup", "create", c.flag)
		if err := create.Wait(); err != nil {
			t.Fatalf("%v: %s", err, said())
		}
		_, _, seen := onTerminal(t, env, "restore", "data-dir", "--yes", "--dry-run", "--data-dir", dir+"/new")
		lab.Eventually(t, time.Minute, "a question, or the end", func() error {
			if screen := seen(); !strings.Contains(screen, question) && !strings.Contains(screen, done) {
				return errors.New(screen)
			}
			return nil
		})
		if !strings.Contains(seen(), c.want) {
			t.Errorf("%s: want %q in:\n%s", c.flag, c.want, seen())
		}
	}
}
