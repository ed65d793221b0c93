package pki

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

func TestForeignLinksAreRefused(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	ca := forge.New("ca", nil, forge.CA)
	for _, name := range []string{"/ca", "/ca/ca.crt", "/ca/ca.key"} {
		dir := t.TempDir()
		fixture.Put(t, dir, "ca/ca.crt", ca.PEM())
		fixture.Put(t, dir, "ca/ca.key", ca.KeyPEM())
		if err := errors.Join(os.Rename(dir+name, dir+"/real"), os.Symlink(dir+"/real", dir+name),
			os.Lchown(dir+name, 4242, 4242), os.Chown(dir, 4242, 4242)); err != nil {
			t.Fatal(err)
		}
		for sudo, want := range map[string]fail.Code{"": fail.Unsafe, "1000": fail.Unsafe, "4242": fail.OK} {
			t.Setenv("SUDO_UID", sudo)
			if _, err := LoadCA(dir+"/ca", KeyOptions{}); fail.ExitCode(err) != want {
				t.Errorf("%s with SUDO_UID=%s: %v", name, sudo, err)
			}
		}
	}
}

// TestNoCA: `tls recover` must recognize each error that advises a new CA, which would not help it.
func TestNoCA(t *testing.T) {
	empty := t.TempDir()
	_, onMachine := CAOnMachine(host.Detect(empty), "", true)
	_, inDirectory := LocateCA(empty)
	_, missing := LocateCA(filepath.Join(empty, "missing"))
	for _, err := range []error{onMachine, inDirectory, missing} {
		if !errors.Is(err, certs.ErrNoCA) || fail.ExitCode(err) != fail.Usage || fail.AdviceOf(err).IsZero() {
			t.Errorf("got %v, with the hint %q", err, fail.AdviceOf(err).String())
		}
	}
}
