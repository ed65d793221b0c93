package kit_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

// TestCollect compares the kits of all trees in testdata with their last two files: without and with the keys
// of authorities. With STEWARD_UPDATE=1 it writes them: read the difference.
func TestCollect(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) < 3 {
		t.Fatalf("%d trees: %v", len(files), err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			t.Parallel()
			a, err := txtar.ParseFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var machine, want []txtar.File
			for _, f := range a.Files {
				if strings.HasPrefix(f.Name, "want") {
					want = append(want, f)
				} else {
					machine = append(machine, f)
				}
			}
			root := fixture.Certified(t, &txtar.Archive{Files: machine})
			got := []txtar.File{
				{Name: "want", Data: list(t, root, kit.Options{})},
				{Name: "want with ca_keys", Data: list(t, root, kit.Options{CAKeys: true})},
			}
			if os.Getenv("STEWARD_UPDATE") != "" {
				a.Files = append(machine, got...)
				if err := os.WriteFile(file, txtar.Format(a), 0o644); err != nil { //nolint:gosec // a test's data
					t.Fatal(err)
				}
				return
			}
			if diff := cmp.Diff(string(txtar.Format(&txtar.Archive{Files: want})),
				string(txtar.Format(&txtar.Archive{Files: got}))); diff != "" {
				t.Errorf("kit (-want +got):\n%s", diff)
			}
		})
	}
}

func list(t *testing.T, root string, o kit.Options) []byte {
	t.Helper()
	k := collect(t, root, o)
	var b strings.Builder
	for _, e := range k.Entries {
		switch {
		case e.Mode.IsDir():
			fmt.Fprintf(&b, "%s/\n", e.Path)
		case e.Mode&fs.ModeSymlink != 0:
			fmt.Fprintf(&b, "%s -> %s\n", e.Path, e.Target)
		default:
			fmt.Fprintf(&b, "%s\n", e.Path)
		}
		if allowed := kit.Allowed(e.Path) || e.Mode.IsDir() && kit.AllowedDir(e.Path); !allowed {
			b.WriteString("  below --to only\n")
		}
	}
	for _, m := range k.Missing {
		fmt.Fprintf(&b, "missing %s: %s\n", m.Path, m.Why)
	}
	return []byte(b.String())
}

// collect returns a machine's kit after it went through an archive.
func collect(t *testing.T, root string, o kit.Options) *kit.Kit {
	t.Helper()
	k, err := kit.Collect(host.Detect(root), o)
	if err != nil {
		t.Fatal(err)
	}
	archive, err := k.Archive()
	if err != nil {
		t.Fatal(err)
	}
	back, err := kit.Read(archive)
	if err != nil {
		t.Fatal(err)
	}
	again, err := back.Archive()
	if err != nil || !reflect.DeepEqual(archive, again) {
		t.Errorf("the archive of an archived kit differs: %v", err)
	}
	return back
}

// TestPaths: what the configuration names belongs to the kit, whatever it is.
func TestPaths(t *testing.T) {
	a, err := txtar.ParseFile("testdata/hard-way.txtar")
	if err != nil {
		t.Fatal(err)
	}
	a.Files = append(a.Files, txtar.File{Name: "etc/hosts", Data: []byte("127.0.0.1 localhost\n")},
		txtar.File{Name: "opt/app/deep/file", Data: []byte("x")})
	k := collect(t, fixture.Certified(t, a), kit.Options{Paths: []string{"/etc/hosts", "/opt/app", "/none"}})
	for _, name := range []string{"/etc/hosts", "/opt/app/deep/file"} {
		if k.Find(name) == nil {
			t.Errorf("%s is not in the kit", name)
		}
	}
}

// TestNoMaster: a machine that is empty, or is being restored, has no kit that could hide a good one.
func TestNoMaster(t *testing.T) {
	root := t.TempDir()
	if _, err := kit.Collect(host.Detect(root), kit.Options{}); !errors.Is(err, kit.ErrNothing) {
		t.Errorf("an empty machine: %v", err)
	}
	a, err := txtar.ParseFile("testdata/kubeadm.txtar")
	if err != nil {
		t.Fatal(err)
	}
	for i, f := range a.Files {
		if f.Name == "etc/kubernetes/manifests/etcd.yaml" {
			a.Files[i].Name = "etc/kubernetes/steward-parked/etcd.yaml"
		}
	}
	if _, err := kit.Collect(host.Detect(fixture.Certified(t, a)), kit.Options{}); !errors.Is(err,
		kit.ErrHeld) {
		t.Errorf("etcd is held: %v", err)
	}
}

// TestOddNames: any user can create a file that no kit can have. It is named, and the others are stored.
func TestOddNames(t *testing.T) {
	root := hardWay(t)
	odd := []string{"a\x01", "no\u00a0break", "dir\x1b/file"}
	for _, name := range odd {
		fixture.Put(t, root, "etc/kubernetes/pki/"+name, "x")
	}
	fixture.Put(t, root, "etc/kubernetes/pki/link", "-> /etc/etcd/\x07")
	k := collect(t, root, kit.Options{})
	named := 0
	for _, m := range k.Missing {
		if strings.Contains(m.Why, "unprintable") {
			named++
		}
		if strings.ContainsAny(m.Path, "\x01\x1b\u00a0") {
			t.Errorf("%q could deceive a person", m.Path)
		}
	}
	if named != len(odd)+1 || k.Find("/etc/kubernetes/pki/ca.crt") == nil {
		t.Errorf("%d are named, want %d: %v", named, len(odd)+1, k.Missing)
	}
	k.Entries = make([]kit.Entry, kit.MaxEntries+1)
	for i := range k.Entries {
		k.Entries[i] = kit.Entry{Path: fmt.Sprintf("/etc/etcd/%05d", i), Owner: "root", Group: "root"}
	}
	if _, err := k.Archive(); !errors.Is(err, kit.ErrHostile) {
		t.Errorf("too many files: %v", err)
	}
}

// hardWay returns a master with an authority whose key no program uses.
func hardWay(t *testing.T) (root string) {
	t.Helper()
	a, err := txtar.ParseFile("testdata/hard-way.txtar")
	if err != nil {
		t.Fatal(err)
	}
	a.Files = append(a.Files, txtar.File{Name: "etc/kubernetes/pki/ca.crt", Data: []byte("ca kubernetes")},
		txtar.File{Name: "etc/kubernetes/pki/ca.key", Data: []byte("key kubernetes")})
	return fixture.Certified(t, a)
}

// TestAuthorityKey: etcd's user cannot add the key of an authority, neither with a link nor with a setting.
func TestAuthorityKey(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: run `sudo make test test-extended`")
	}
	const key = "/etc/kubernetes/pki/ca.key"
	for file, text := range map[string]string{
		"ca.pem": "-> " + key, "kubernetes-key.pem": "-> " + key, "new.yaml": "key-file: " + key,
	} {
		root := hardWay(t)
		at := filepath.Join(root, "etc/etcd", file)
		_ = os.Remove(at)
		fixture.Put(t, root, "etc/etcd/"+file, text)
		if err := os.Lchown(at, 997, 997); err != nil {
			t.Fatal(err)
		}
		k := collect(t, root, kit.Options{Paths: []string{"/etc/etcd"}})
		if k.Find(key) != nil || !slices.ContainsFunc(k.Missing,
			func(m kit.Missing) bool { return m.CAKey && m.Path == key }) {
			t.Errorf("%s: the key is in the kit; missing: %v", file, k.Missing)
		}
	}
}

// TestLargeDocument: a large file belongs to the kit, but is not parsed for the names of others.
func TestLargeDocument(t *testing.T) {
	root := hardWay(t)
	fixture.Put(t, root, "etc/kubernetes/pki/small.yaml", "file: /opt/near\n")
	fixture.Put(t, root, "etc/kubernetes/pki/large.yaml", "file: /opt/far\n#"+strings.Repeat("x", 256<<10))
	fixture.Put(t, root, "opt/near", "x")
	fixture.Put(t, root, "opt/far", "x")
	k := collect(t, root, kit.Options{})
	if k.Find("/etc/kubernetes/pki/large.yaml") == nil || k.Find("/opt/near") == nil ||
		k.Find("/opt/far") != nil {
		t.Errorf("the kit has %d files", k.Files())
	}
}
