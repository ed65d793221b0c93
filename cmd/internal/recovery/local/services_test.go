package local

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

// willing is a systemd that accepts what a release asks for.
type willing struct{ control.Services }

func (willing) Unmask(context.Context, string) error { return nil }
func (willing) Reload(context.Context) error         { return nil }

func TestUnmaskingIsSaid(t *testing.T) {
	t.Parallel()
	for _, isMasked := range []bool{false, true} {
		root := t.TempDir()
		fixture.Put(t, root, "usr/lib/systemd/system/etcd.service",
			"[Service]\nExecStart=/usr/bin/etcd --data-dir /var/lib/etcd\n")
		fixture.Put(t, root, "etc/systemd/system/.keep", "")
		if isMasked {
			forge.Must(0, os.Symlink(os.DevNull, filepath.Join(root, "etc/systemd/system/etcd.service")))
		}
		var said strings.Builder
		j := &job{Machine: &Machine{Base: &session.Session{Env: session.Env{Stderr: &said}}}}
		m := host.Detect(root)
		err := j.release(t.Context(), &control.Control{Machine: m, Services: willing{}}, forge.Must(m.Etcd("")))
		if err != nil || strings.Contains(said.String(), "unmasking etcd.service") != isMasked {
			t.Errorf("masked: %v; got %v after %q", isMasked, err, said.String())
		}
	}
}
