package restorecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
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
	if err := refused(own); fail.ExitCode(err) != fail.Unsafe || fail.HintOf(err) != own.Stop {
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
