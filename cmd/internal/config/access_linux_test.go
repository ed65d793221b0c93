//go:build !portable

package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

// TestModesInPods: only a pod and a read-only mount together excuse a mode that lets others read.
func TestModesInPods(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(t.TempDir(), "signing-key")
	_, err = trust.LoadOrCreateSigner(key)
	signingKey, unread := os.ReadFile(key)
	if err := errors.Join(err, unread); err != nil {
		t.Fatal(err)
	}
	named := func(text string) func(string) error {
		return func(path string) error {
			_, err := Load(write(t, small+strings.ReplaceAll(text, "FILE", path)))
			return err
		}
	}
	files := map[string]struct {
		text string
		load func(path string) error
	}{
		"config":      {small, func(path string) error { _, err := Load(path); return err }},
		"identity":    {identity.String(), func(path string) error { _, err := envelope.LoadIdentities(path); return err }},
		"signing key": {string(signingKey), func(path string) error { _, err := trust.LoadSigner(path); return err }},
		"S3 keys":     {"secret", named("s3: {access_key_id_file: FILE, secret_access_key_file: FILE}")},
		"password":    {"secret", named("clusters: [{username: root, password_file: FILE}]")},
		"etcd's key":  {"secret", named("clusters: [{endpoints: ['https://a:2379'], tls: {cert: FILE, key: FILE}}]")},
	}
	runtime.LockOSThread() // for good: the thread and its mounts end with the test
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skipf("needs root: run `sudo make test test-extended`: %v", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		apiServer            string
		mode                 fs.FileMode
		isReadOnly, accepted bool
	}{
		{"10.96.0.1", 0o644, true, true},
		{"10.96.0.1", 0o444, true, true},
		{"10.96.0.1", 0o666, true, false},
		{"10.96.0.1", 0o644, false, false},
		{"", 0o644, true, false},
	} {
		t.Setenv("KUBERNETES_SERVICE_HOST", c.apiServer)
		for name, f := range files {
			path := write(t, f.text)
			if err := os.Chmod(path, c.mode); err != nil {
				t.Fatal(err)
			}
			if c.isReadOnly {
				mountReadOnly(t, path)
			}
			err := f.load(path)
			if c.accepted && err != nil || !c.accepted && fail.ExitCode(err) != fail.Unsafe {
				t.Errorf("%s with %+v: got %v", name, c, err)
			}
		}
	}
}

// mountReadOnly mounts one file in a directory that stays writable, as a subPath does.
func mountReadOnly(t *testing.T, path string) {
	t.Helper()
	t.Cleanup(func() { _ = unix.Unmount(path, 0) })
	for _, flags := range []uintptr{unix.MS_BIND, unix.MS_BIND | unix.MS_REMOUNT | unix.MS_RDONLY} {
		if err := unix.Mount(path, path, "", flags, ""); err != nil {
			t.Fatal(err)
		}
	}
}
