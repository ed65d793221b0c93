package checkup

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// TestNoCheckPassesUnread: no check passes if nothing can be read, whichever of the machine's files it is.
func TestNoCheckPassesUnread(t *testing.T) {
	for file, want := range map[string]health.Result{
		"etc/kubernetes/manifests/etcd.yaml": health.NotChecked,
		"etc/kubernetes/manifests":           health.NotChecked,
		"etc/systemd/system/etcd.service":    health.NotChecked,
		"etc/unrelated":                      health.Passed,
	} {
		root := t.TempDir()
		path := filepath.Join(root, file)
		// Not even root can read a link to itself.
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink(filepath.Base(path), path))
		if err != nil {
			t.Fatal(err)
		}
		checks := examineSilence(t, host.Detect(root)).Checks
		if len(checks) < 15 {
			t.Errorf("only these checks were made: %+v", checks)
		}
		for _, c := range checks {
			if c.Name == "this-machine" && c.Result != want {
				t.Errorf("%s cannot be read: got %+v, want %s", file, c, want)
			}
			if c.Name != "this-machine" && (c.Result == health.Passed || len(c.Omissions) == 0) {
				t.Errorf("no member answers, and the store was not asked: got %+v", c)
			}
		}
	}
}

// examineSilence examines a machine whose etcd and stewardd do not answer.
func examineSilence(t *testing.T, m *host.Machine) health.Report {
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	k := Checkup{
		Config: &config.Config{Listen: silent.Addr().String()}, Cluster: &config.Cluster{}, Machine: m,
		Access: probe.Access{Endpoints: []string{"http://" + silent.Addr().String()}},
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	in, err := k.Examine(ctx, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return health.Examine(in)
}
