package control

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

// copiedByRoot returns a machine whose etcd runs as user 901, and whose data belongs to root.
func copiedByRoot(t *testing.T) (*host.Machine, *host.Workload) {
	lab.NeedRoot(t)
	root := t.TempDir()
	fixture.Put(t, root, "etc/passwd", "etcd:x:901:902::/:/bin/false\n")
	fixture.Put(t, root, "etc/systemd/system/etcd.service",
		"[Service]\nUser=etcd\nExecStart=/usr/bin/etcd --name m1 --data-dir /data\n")
	for _, name := range []string{"data/member/snap/db", "data/member/wal/0.wal", "data/notes.txt", "etc/shadow"} {
		fixture.Put(t, root, name, "x")
	}
	m := host.Detect(root)
	return m, forge.Must(m.Etcd(""))
}

func uidOf(m *host.Machine, name string) uint32 {
	return forge.Must(os.Lstat(filepath.Join(m.Root, name))).Sys().(*syscall.Stat_t).Uid
}

func TestGiveData(t *testing.T) {
	m, e := copiedByRoot(t)
	forge.Must(0, os.Symlink(m.Path("/etc/shadow"), m.Path("/data/member/snap/file")))
	forge.Must(0, os.Symlink(m.Path("/etc"), m.Path("/data/member/directory")))
	if WrongOwner(m, e) == "" {
		t.Error("the wrong owner is not found")
	}
	for range 2 {
		forge.Must(0, GiveData(m, e))
	}
	for name, want := range map[string]uint32{
		"data": 901, "data/member": 901, "data/member/snap/db": 901, "data/member/wal/0.wal": 901,
		"data/notes.txt": 0, "etc": 0, "etc/shadow": 0,
	} {
		if got := uidOf(m, name); got != want {
			t.Errorf("%s belongs to %d, want %d", name, got, want)
		}
	}
	if file := WrongOwner(m, e); file != "" {
		t.Errorf("%s still has the wrong owner", file)
	}
}

func TestGiveDataRefusesSecondName(t *testing.T) {
	m, e := copiedByRoot(t)
	forge.Must(0, os.Link(m.Path("/etc/shadow"), m.Path("/data/member/wal/9.wal")))
	err := GiveData(m, e)
	if err == nil || !strings.Contains(err.Error(), "9.wal has a second name") {
		t.Errorf("got %v", err)
	}
	if uidOf(m, "etc/shadow")+uidOf(m, "data/member/snap/db") != 0 {
		t.Error("an owner was changed")
	}
}
