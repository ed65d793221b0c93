package health

import (
	"errors"
	"os/exec"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestProxy is a regression test: etcd's gRPC proxy passed for a dead voter, and a restore was advised.
func TestProxy(t *testing.T) {
	t.Parallel()
	c, at := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), lab.FreeAddr(t)
	lab.Start(t, "proxy", exec.Command(lab.Tool(t, "etcd-3.6"), "grpc-proxy", "start", "--data-dir", t.TempDir(),
		"--endpoints", c.Endpoint(0), "--listen-addr", at, "--advertise-client-url", at))
	var v *probe.View
	lab.Eventually(t, 20*time.Second, "the proxy answers", func() (err error) {
		a := probe.Access{Endpoints: []string{"http://" + at}, Timeout: time.Minute}
		if v, err = probe.Look(t.Context(), a, probe.Options{Hash: true}); err == nil && !v.Agreed().Quorum {
			err = errors.New(v.Silence())
		}
		return err
	})
	got := Judge(Input{Now: time.Now(), View: v})
	if len(got) != 1 || !has(got, finding{Warning, "endpoint", "http://" + at, "gRPC proxy", "own client URLs"}) {
		t.Errorf("got %s", list(got))
	}
}
