package change

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/host"
)

// TestDetectCopies: what another part of a plan, which runs at once, finds on this machine does not change
// what this one has found. Both wrote to the same place.
func TestDetectCopies(t *testing.T) {
	root, env := machine(t, "m1")
	h := &Host{Machine: host.Detect(root)}
	env = strings.Replace(env, "ETCD_NAME=default", "ETCD_NAME=m2", 1)
	if err := os.WriteFile(filepath.Join(root, "etc/etcd.env"), []byte(env), 0o600); err != nil {
		t.Fatal(err)
	}
	now, e, err := h.detect()
	if err != nil || e.Member() != "m2" || now.Machine == h.Machine {
		t.Errorf("the changed machine is %+v, %v", e, err)
	}
	if e, err := h.Machine.Etcd(""); err != nil || e.Member() != "default" {
		t.Errorf("what was found before became %+v, %v", e, err)
	}
}
