package config

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

func TestCopyCredentials(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"usr/lib/systemd/system/stewardd.service":      "[Service]\nLoadCredential=etcd-key:/a\nLoadCredential=etcd-ca:/a\n",
		"etc/systemd/system/stewardd.service.d/z.conf": "[Service]\nLoadCredential=etcd-key:/b%%\nLoadCredential=etcd-ca:/missing\nLoadCredential=ping-url.x:/a\nLoadCredential=s3-ca:/etc\n",
		"etc/steward/credentials/notify-urls":          "urls",
		"etc/steward/credentials/notify-urls.before-1": "old",
		"a": "a", "b%": "b",
	} {
		fixture.Put(t, root, name, text)
	}
	dir, skipped := filepath.Join(root, host.CopiedCredentials), 0
	os.MkdirAll(dir, 0o750)
	if err := CopyCredentials(root, func(error) { skipped++ }); err != nil || skipped != 1 {
		t.Fatalf("skipped %d, want the directory: %v", skipped, err)
	}
	got := ""
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		text, _ := os.ReadFile(filepath.Join(dir, e.Name()))
		got += fmt.Sprintf("%s:%s ", e.Name(), text)
	}
	if want := ".environment:CREDENTIALS_DIRECTORY=/run/stewardd-secrets\n etcd-key:b notify-urls:urls ping-url.x:a "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
