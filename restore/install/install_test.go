package install_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/restore/install"
)

const masters = "../../backup/kit/testdata/"

// machine makes a master of backup/kit's tests, whose etcd has the given user number.
func machine(t *testing.T, name string, etcd int) (root string) {
	t.Helper()
	a, err := txtar.ParseFile(masters + name + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	root = fixture.Certified(t, a)
	addUsers(t, root, etcd)
	for _, file := range []string{"etc/ssl/etcd/ssl", "etc/ssl/etcd/ssl/member-node1-key.pem"} {
		at := filepath.Join(root, file)
		if _, err := os.Stat(at); err == nil {
			if err := os.Chown(at, etcd, etcd); err != nil {
				t.Fatal(err)
			}
			mode := fs.FileMode(0o400)
			if strings.HasSuffix(file, "ssl") {
				mode = 0o500
			}
			if err := os.Chmod(at, mode); err != nil { //nolint:gosec // a directory
				t.Fatal(err)
			}
		}
	}
	return root
}

func addUsers(t *testing.T, root string, etcd int) {
	t.Helper()
	id := strconv.Itoa(etcd)
	fixture.Put(t, root, "etc/passwd", "root:x:0:0:::\netcd:x:"+id+":"+id+":::\n")
	fixture.Put(t, root, "etc/group", "root:x:0:\netcd:x:"+id+":\n")
}

// stored returns a machine's kit after it went through a repository.
func stored(t *testing.T, root string) *kit.Kit {
	t.Helper()
	st, _ := repotest.FileStore(t)
	return storedIn(t, st, root, newIdentity(t))
}

func newIdentity(t *testing.T) *age.X25519Identity {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func storedIn(t *testing.T, st store.Store, root string, id *age.X25519Identity) *kit.Kit {
	t.Helper()
	k, err := kit.Collect(host.Detect(root), kit.Options{})
	if err != nil {
		t.Fatal(err)
	}
	archive, err := k.Archive()
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	all := kit.StoreOf(r.Trusting(repotest.NewHost(t, "m1").Policy()).Documents())
	if _, _, err := all.Put(t.Context(), "m1", archive, []age.Recipient{id.Recipient()},
		time.Now()); err != nil {
		t.Fatal(err)
	}
	found, err := all.Find(t.Context(), "m1", "")
	if err != nil {
		t.Fatal(err)
	}
	archive, err = all.Open(t.Context(), found, []age.Identity{id})
	if err != nil {
		t.Fatal(err)
	}
	if k, err = kit.Read(archive); err != nil {
		t.Fatal(err)
	}
	return k
}

// TestRestored: a kit gives an empty machine the same files, byte for byte, with their modes and with owners
// of the same names, whose numbers differ. Manifests are parked. A second restore changes nothing.
func TestRestored(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	for _, name := range []string{"kubeadm", "kubespray", "hard-way"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k, fresh := stored(t, machine(t, name, 997)), t.TempDir()
			addUsers(t, fresh, 123)
			if name == "kubespray" { // etcd's user is created
				fixture.Put(t, fresh, "etc/passwd", "root:x:0:0:::\n")
				fixture.Put(t, fresh, "etc/group", "root:x:0:\n")
			}
			p, err := install.Prepare(k, host.Detect(fresh), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if err := p.Execute(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, f := range p.Files {
				if f.Action == install.Write {
					checkFile(t, fresh, f, k.Find(f.Path))
				}
			}
			if len(p.Files) < 15 || p.Count(install.Replace) > 0 {
				t.Errorf("%d files, replaced %d", len(p.Files), p.Count(install.Replace))
			}
			m := host.Detect(fresh)
			for _, e := range m.Etcds {
				if e.Kind == host.StaticPod && !e.Held {
					t.Errorf("%s would start at once", e.Label())
				}
			}
			if len(m.Etcds)+len(m.Parts) == 0 {
				t.Error("the restored machine is no master")
			}
			again, err := install.Prepare(k, m, time.Now())
			if err != nil || again.Count(install.Write)+again.Count(install.Replace) > 0 {
				t.Errorf("a second restore would write %d and replace %d files: %v",
					again.Count(install.Write), again.Count(install.Replace), err)
			}
		})
	}
}

// uid returns a user's number on a machine.
func uid(t *testing.T, root, name string) uint32 {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "etc/passwd"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(line, ":"); f[0] == name {
			n, err := strconv.Atoi(f[2])
			if err != nil {
				t.Fatal(err)
			}
			return uint32(n) //nolint:gosec // a user's number
		}
	}
	t.Fatalf("there is no user %s: %s", name, text)
	return 0
}

func checkFile(t *testing.T, root string, f install.File, e *kit.Entry) {
	t.Helper()
	at := f.Path
	if f.To != "" {
		at = f.To
	}
	st, err := os.Lstat(filepath.Join(root, at))
	if err != nil {
		t.Error(err)
		return
	}
	want := uint32(0)
	if e.Owner == "etcd" {
		want = uid(t, root, "etcd")
	}
	if sys := st.Sys().(*syscall.Stat_t); sys.Uid != want || sys.Gid != want { //nolint:forcetypeassert // Linux
		t.Errorf("%s belongs to %d:%d, want %s", at, sys.Uid, sys.Gid, e.Owner)
	}
	if st.Mode() != e.Mode {
		t.Errorf("%s has mode %v, want %v", at, st.Mode(), e.Mode)
	}
	if !st.Mode().IsRegular() {
		return
	}
	if text, err := os.ReadFile(filepath.Join(root, at)); err != nil || !bytes.Equal(text, e.Data) {
		t.Errorf("%s has other content: %v", at, err)
	}
}

// TestKept: what a kit replaces stays under another name; what is outside of its places is not touched.
func TestKept(t *testing.T) {
	k, there := stored(t, machine(t, "kubeadm", os.Getuid())), t.TempDir()
	addUsers(t, there, os.Getuid())
	fixture.Put(t, there, "etc/kubernetes/admin.conf", "mine")
	fixture.Put(t, there, "etc/kubernetes/pki/apiserver.key", "-> /etc/shadow")
	fixture.Put(t, there, "etc/shadow", "secret")
	fixture.Put(t, there, "srv/admission/config.yaml", "mine")
	p, err := install.Prepare(k, host.Detect(there), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Execute(t.Context()); err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(there, name))
		if err != nil {
			t.Error(err)
		}
		return string(text)
	}
	kept := 0
	for _, f := range p.Files {
		if f.Kept != "" {
			kept++
			if f.Path == "/etc/kubernetes/admin.conf" && read(f.Kept) != "mine" {
				t.Errorf("%s has %q", f.Kept, read(f.Kept))
			}
		}
	}
	if kept != 2 || read("etc/kubernetes/admin.conf") == "mine" ||
		read("srv/admission/config.yaml") != "mine" || read("etc/shadow") != "secret" {
		t.Errorf("%d files were kept, want 2; or others were changed", kept)
	}
}

// idle is a systemd that runs nothing.
type idle struct{ control.Services }

func (idle) Do(context.Context, control.Verb, string) error { return nil }
func (idle) Enable(context.Context, string, bool) error     { return nil }
func (idle) Reload(context.Context) error                   { return nil }
func (idle) State(context.Context, string) (control.UnitState, error) {
	return control.UnitState{}, nil
}

// TestPresentEtcd: an etcd without data that the machine has is held first. In the end, it has the definition
// of the kit.
func TestPresentEtcd(t *testing.T) {
	for name, file := range map[string]string{
		"kubeadm": "/etc/kubernetes/manifests/etcd.yaml", "hard-way": "/etc/systemd/system/etcd.service",
	} {
		t.Run(name, func(t *testing.T) {
			k, there := stored(t, machine(t, name, os.Getuid())), t.TempDir()
			addUsers(t, there, os.Getuid())
			want := string(k.Find(file).Data)
			fixture.Put(t, there, file, want+"# older\n")
			control := func() *control.Control {
				return &control.Control{Machine: host.Detect(there), Services: idle{}}
			}
			if err := install.HoldEtcds(t.Context(), control()); err != nil {
				t.Fatal(err)
			}
			if m := host.Detect(there); len(m.Etcds) != 1 || !m.Etcds[0].Held {
				t.Fatal("the present etcd is not held")
			}
			p, err := install.Prepare(k, host.Detect(there), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if err := p.Execute(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := p.Boot(t.Context(), control()); err != nil {
				t.Fatal(err)
			}
			m := host.Detect(there)
			if len(m.Etcds) != 1 || !m.Etcds[0].Held {
				t.Fatal("the restored etcd is not held")
			}
			if text, err := m.Tree().Read(m.Etcds[0].File()); err != nil || string(text) != want {
				t.Errorf("%s has\n%s\nwant that of the kit: %v", m.Etcds[0].File(), text, err)
			}
		})
	}
}

// TestBelowDirectory: with --to, every file is written, but only into an empty directory.
func TestBelowDirectory(t *testing.T) {
	k, dir := stored(t, machine(t, "kubeadm", os.Getuid())), filepath.Join(t.TempDir(), "new")
	p, err := install.PrepareDir(k, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Execute(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"srv/admission/config.yaml", "etc/kubernetes/manifests/etcd.yaml"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
	if _, err := install.PrepareDir(k, dir); err == nil {
		t.Error("a directory with files was accepted")
	}
}

// TestCopyOfManifest: a kit was taken while somebody's copy of etcd's manifest lay beside it.
func TestCopyOfManifest(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	for _, name := range []string{"etcd.yaml.bak", "etcd_old.yaml", "a-copy-of-etcd.yaml"} {
		root, fresh := machine(t, "kubeadm", 997), t.TempDir()
		text, err := os.ReadFile(filepath.Join(root, "etc/kubernetes/manifests/etcd.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		fixture.Put(t, root, "etc/kubernetes/manifests/"+name, string(text))
		addUsers(t, fresh, 123)
		p, err := install.Prepare(stored(t, root), host.Detect(fresh), time.Now())
		if err == nil {
			err = p.Execute(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		parked, _ := filepath.Glob(filepath.Join(fresh, "etc/kubernetes/steward-parked/*"))
		if len(parked) != 1 || filepath.Base(parked[0]) != "etcd.yaml" {
			t.Errorf("with %s, etcd's manifests are %q", name, parked)
		}
	}
}

// TestK0sKit restores an empty controller, and refuses one with data: older manifests delete objects.
func TestK0sKit(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	working, fresh := machine(t, "k0s", 997), t.TempDir()
	k := stored(t, working)
	if _, err := install.Prepare(k, host.Detect(working), time.Now()); err == nil {
		t.Error("a controller with data was accepted")
	}
	p, err := install.Prepare(k, host.Detect(fresh), time.Now())
	if err == nil {
		err = p.Execute(t.Context())
	}
	if err != nil || p.Count(install.LeaveOut) > 0 {
		t.Fatalf("%v: %+v", err, p)
	}
	restored := host.Detect(fresh)
	if k0s := restored.Controller(); k0s == nil || k0s.PeerAddress != "10.0.0.2" {
		t.Errorf("the controller is %+v", k0s)
	}
	if kit.CheckMaster(restored) == nil {
		t.Error("its kit would be stored before it has data")
	}
}
