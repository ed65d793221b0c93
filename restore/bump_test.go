package restore

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"etcd-steward/integration/lab"
)

// TestStaleCaches: only a Kubernetes database needs consent to a restore without a bump, whatever its prefix.
// A refusal leaves nothing behind.
func TestStaleCaches(t *testing.T) {
	c, refused := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), errors.New("refused")
	for _, step := range []struct {
		key  string
		want error
	}{{"/service/registry/a", nil}, {"/kubernetes.io/namespaces/kube-system", refused}} {
		if _, err := c.Client(t).Put(t.Context(), step.key, "x"); err != nil {
			t.Fatal(err)
		}
		o := memberOptions(t, t.TempDir(), 1)[0]
		o.File, o.BumpRevision = filepath.Join(t.TempDir(), "snapshot"), zero()
		if out, err := exec.CommandContext(t.Context(), lab.Tool(t, "etcdctl"), "--endpoints", c.Endpoint(0),
			"snapshot", "save", o.File).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		o.ConfirmStaleCaches = func(context.Context, string) error { return refused }
		if _, err := DataDir(t.Context(), o); !errors.Is(err, step.want) {
			t.Errorf("%s: got %v, want %v", step.key, err, step.want)
		}
		if left, _ := os.ReadDir(filepath.Dir(o.DataDir)); step.want != nil && len(left) > 0 {
			t.Errorf("%s: %v was left behind", step.key, left)
		}
	}
}
