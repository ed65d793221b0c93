package pki

import (
	"errors"
	"os"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/fail"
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
