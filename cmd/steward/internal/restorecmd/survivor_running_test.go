package restorecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/survivor"
)

// podOf returns a machine that has no etcd program, and on which a running member is a static pod of 3.5.
func podOf(t *testing.T, c *lab.Cluster) *host.Machine {
	t.Helper()
	root := t.TempDir()
	fixture.Put(t, root, "etc/kubernetes/manifests/etcd.yaml", fmt.Sprintf(`metadata: {name: etcd}
spec:
  containers:
  - image: etcd:3.5.21-0
    command: [etcd, --name=m0, --data-dir=%[1]s, "--listen-client-urls=%[2]s"]
    volumeMounts: [{name: data, mountPath: %[1]s}]
  volumes: [{name: data, hostPath: {path: %[1]s}}]
`, c.DataDir(0), c.Endpoint(0)))
	return host.Detect(root)
}

// TestProgramOfContainer: the built-in etcd cannot replay a log of 3.5, but the one that wrote it can.
func TestProgramOfContainer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	c := lab.StartEtcd(t, lab.EtcdOptions{Version: "3.5", UnsafeNoFsync: true})
	call := &command.Call{
		Env:   command.Env{Stderr: io.Discard},
		Flags: &command.Shared{StateDir: filepath.Join(t.TempDir(), "state")},
	}
	s := survivors{&command.Session{Call: call}, new(survivorOptions), podOf(t, c)}
	find := func(ctx context.Context) error {
		o := survivor.Options{Own: []string{"steward"}}
		lacks := s.findProgram(ctx, &o)
		_, err := control.FindProgram(ctx, o.Programs, o.Own, "3.5.0")
		if (lacks == nil) != (err == nil) {
			t.Errorf("foreseen: %v; then: %v", lacks, err)
		}
		return lacks
	}
	if err := find(t.Context()); err != nil {
		t.Errorf("while it runs: %v", err)
	}
	c.Kill(0)
	if err := find(t.Context()); err != nil {
		t.Errorf("after it was stopped by hand: %v", err)
	}
	if err := os.RemoveAll(call.Flags.StateDir); err != nil {
		t.Fatal(err)
	}
	if err := find(t.Context()); !strings.Contains(fail.HintOf(err), "--etcd-binary") {
		t.Errorf("without a process: %v", err)
	}
}

// TestSilentEtcd: one that has started without a quorum serves nobody. One that answers, or refuses a client,
// is not silent.
func TestSilentEtcd(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	c := lab.StartEtcd(t, lab.EtcdOptions{Version: "3.5", Members: 2, TLS: true, UnsafeNoFsync: true})
	own := &podOf(t, c).Etcds[0]
	trusted := probe.EndpointAccess{TLS: c.TLSConfig(t), Timeout: lab.Busy(time.Second)}
	stranger := trusted
	stranger.TLS = trusted.TLS.Clone()
	stranger.TLS.Certificates, stranger.TLS.GetClientCertificate = nil, nil
	if isSilent(t.Context(), trusted, own) || isSilent(t.Context(), stranger, own) {
		t.Error("a member that serves is silent")
	}
	c.Kill(1)
	c.Kill(0)
	c.Restart(t, 0)
	lab.Eventually(t, time.Minute, "it listens, and is silent", func() error {
		if !isSilent(t.Context(), trusted, own) {
			return errors.New("it is not")
		}
		return nil
	})
}
