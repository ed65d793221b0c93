package restores

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/survivor"
)

func TestAskable(t *testing.T) {
	urls := []string{"https://10.0.0.1:2379", "unix:///run/etcd.sock", "http://m2:2379", ""}
	if got := askable(urls); !slices.Equal(got, []string{urls[0], urls[2]}) {
		t.Errorf("got %q", got)
	}
}

// TestRefuseRestart: a crashed etcd of a static pod is started again until its manifest is parked.
func TestRefuseRestart(t *testing.T) {
	root, data := t.TempDir(), t.TempDir()
	pod := fmt.Sprintf("metadata: {name: etcd, namespace: kube-system}\nspec:\n  containers:\n  - command: [etcd, --name=m1, --data-dir=%[1]s]\n    volumeMounts: [{name: data, mountPath: %[1]s}]\n  volumes: [{name: data, hostPath: {path: %[1]s}}]\n", data)
	home := filepath.Join(root, "etc/kubernetes/manifests")
	parked := filepath.Join(root, "etc/kubernetes/steward-parked")
	for _, dir := range []string{home, parked} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(home, "etcd.yaml"), []byte(pod), 0o600); err != nil {
		t.Fatal(err)
	}
	own, other := survivor.Source{Path: data, Stop: "park it"}, survivor.Source{Path: t.TempDir()}
	refused := func(from survivor.Source) error {
		t.Helper()
		etcds := host.Detect(root).Etcds
		if len(etcds) != 1 {
			t.Fatalf("found %d etcds", len(etcds))
		}
		return refuseRestart(etcds, []survivor.Source{from})
	}
	if err := refused(own); fail.ExitCode(err) != fail.Unsafe || fail.AdviceOf(err).String() != own.Stop {
		t.Errorf("got %v", err)
	}
	if err := refused(other); err != nil {
		t.Errorf("another directory: %v", err)
	}
	if err := os.Rename(filepath.Join(home, "etcd.yaml"), filepath.Join(parked, "etcd.yaml")); err != nil {
		t.Fatal(err)
	}
	if err := refused(own); err != nil {
		t.Errorf("parked: %v", err)
	}
}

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
	call := &session.Session{
		Env:   session.Env{Stderr: io.Discard},
		Flags: &session.Flags{StateDir: filepath.Join(t.TempDir(), "state")},
	}
	s := survivors{call, new(survival), podOf(t, c)}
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
	if err := find(t.Context()); !strings.Contains(fail.AdviceOf(err).String(), "--etcd-binary") {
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
