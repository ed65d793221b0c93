package control_test

import (
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// TestVersionOfAForeignProgram: etcd's release archive has the owner of its build machine. Root does not run
// such a program, and its version is unknown.
func TestVersionOfAForeignProgram(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	root := t.TempDir()
	fixture.Put(t, root, "etc/systemd/system/etcd.service", "[Service]\nExecStart=/usr/bin/etcd --name=m1\n")
	fixture.Put(t, root, "usr/bin/etcd", "not a program")
	m := host.Detect(root)
	e, err := m.Etcd("")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := control.EtcdVersion(t.Context(), m, e); err == nil {
		t.Error("root's program was not run")
	}
	if err := os.Chown(filepath.Join(root, "usr/bin/etcd"), 528287, 89939); err != nil {
		t.Fatal(err)
	}
	if v, err := control.EtcdVersion(t.Context(), m, e); err != nil || v != nil {
		t.Errorf("of another user's program: %v, %v", v, err)
	}
}
