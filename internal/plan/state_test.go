package plan

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMachineWithoutID(t *testing.T) {
	root := t.TempDir()
	first, err := machineBelow(root, "etcd-0")
	second, _ := machineBelow(root, "etcd-1")
	if err != nil || !machineIDForm.MatchString(first.ID) || first.ID == second.ID {
		t.Errorf("two containers are %v and %v, %v", first, second, err)
	}
	err = os.MkdirAll(filepath.Join(root, "run/systemd/system"), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	_, err = machineBelow(root, "localhost")
	if err == nil {
		t.Error("a machine with systemd is known by a name that others may have")
	}
}
