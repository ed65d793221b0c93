package install_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// TestUnpackByHand runs the command of docs/restore/new-machines.md, which needs no steward.
func TestUnpackByHand(t *testing.T) {
	lab.Tool(t, "age")
	page, err := os.ReadFile(lab.Path("docs/restore/new-machines.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, script, found := strings.Cut(string(page), "```sh run=unpack\n")
	script, _, _ = strings.Cut(script, "```")
	if !found {
		t.Fatal("docs/restore/new-machines.md has no command")
	}
	st, dir := repotest.FileStore(t)
	id, work := newIdentity(t), t.TempDir()
	k := storedIn(t, st, machine(t, "kubeadm", os.Getuid()), id)
	if err := os.WriteFile(filepath.Join(work, "identity"), []byte(id.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	objects, err := filepath.Glob(filepath.Join(dir, "main/kits/m1/*.age"))
	if err != nil || len(objects) != 1 {
		t.Fatalf("stored %v: %v", objects, err)
	}
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = work
	cmd.Env = append(os.Environ(), "IDENTITY=identity", "KIT="+objects[0],
		"PATH="+lab.Path("bin/tools")+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, e := range k.Entries {
		at := filepath.Join(work, "kit", e.Path)
		st, err := os.Lstat(at)
		if err != nil || st.Mode() != e.Mode {
			t.Errorf("%s: %v, %v, want mode %v", e.Path, st, err, e.Mode)
			continue
		}
		if text, err := os.ReadFile(at); e.Mode.IsRegular() && (err != nil || !bytes.Equal(text, e.Data)) {
			t.Errorf("%s has other content: %v", e.Path, err)
		}
	}
}
