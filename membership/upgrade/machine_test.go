package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// The program is a link into a release's directory, which must stay unchanged.
func TestReplaceAndRestoreProgram(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "/old/etcd", "old")
	fixture.Put(t, root, "/new/etcd", "new")
	path := filepath.Join(root, "etcd")
	must(t, os.Symlink("old/etcd", path))
	for range 2 {
		must(t, replaceProgram(path, root+"/new/etcd", "t"))
		got := textOf(t, path) + textOf(t, root+"/old/etcd") + textOf(t, path+".steward-t")
		if got != "newoldold" {
			t.Fatalf("the program, the release and the kept file are %s", got)
		}
	}
	for range 2 {
		must(t, restoreProgram(path, "t"))
		if target, err := os.Readlink(path); target != "old/etcd" {
			t.Fatalf("the link leads to %q: %v", target, err)
		}
	}
}

const (
	unitFile = "/etc/systemd/system/etcd.service"
	podFile  = "/etc/kubernetes/manifests/etcd.yaml"
	pod      = `apiVersion: v1
kind: Pod
metadata: {name: etcd}
spec:
  containers:
  - name: etcd
    command:
    - etcd
    - --experimental-initial-corrupt-check=true
    image: etcd:3.6.16-0 # pinned
`
)

func machineWith(t *testing.T, files ...string) *machine {
	t.Helper()
	root := t.TempDir()
	for i := 0; i < len(files); i += 2 {
		fixture.Put(t, root, files[i], files[i+1])
	}
	m := host.Detect(root)
	e, err := m.Etcd("")
	must(t, err)
	return &machine{host: m, etcd: e}
}

func unitWith(t *testing.T, flags string, files ...string) *machine {
	return machineWith(t, append(files, unitFile, "[Service]\nExecStart=/usr/bin/etcd "+flags+"\n")...)
}

var to37 = Hop{From: Version{Minor: 6, Patch: 16}, To: Version{Minor: 7, Patch: 3}}

func TestChecksOfAMachine(t *testing.T) {
	const file = "/etc/etcd/file"
	for _, c := range []struct {
		m      *machine
		source Source
		want   string // in the error or its hint
	}{
		{unitWith(t, "--experimental-memory-mlock"), Source{}, ""},
		{unitWith(t, "--experimental-corrupt-check-time="), Source{}, "edit " + unitFile},
		{unitWith(t, "--config-file "+file, file, "discovery: http://old"), Source{}, "edit " + file},
		{unitWith(t, "--config-file "+file, file, "memory-mlock: true"), Source{}, ""},
		{unitWith(t, "--peer-crl-file "+file, file, "-----BEGIN X509 CRL-----"), Source{}, "-outform DER"},
		{unitWith(t, "--peer-crl-file "+file, file, "0\x82"), Source{}, ""},
		{unitWith(t, ""), Source{Image: "etcd:3.7.3"}, "not a static pod"},
		{unitWith(t, ""), Source{Binary: "/no/etcd"}, "/no/etcd cannot be used"},
		{machineWith(t, podFile, pod), Source{Image: "etcd:3.7.3-0"}, ""},
		{machineWith(t, podFile, pod), Source{Image: "etcd:v3.7.2"}, "the plan leads to 3.7.3"},
		{machineWith(t, podFile, pod), Source{Binary: "/root/etcd"}, "does not run a program file"},
		{machineWith(t, podFile, pod), Source{Command: "true"}, "pass --image"},
	} {
		_, err := c.m.checkSource(t.Context(), c.source, to37.To)
		if err == nil {
			_, err = c.m.changesFor(to37, c.source)
		}
		if err == nil {
			err = c.m.checkRevocationLists(to37)
		}
		got := fmt.Sprintf("%v; %s", err, fail.AdviceOf(err).String())
		if (err == nil) != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%v with %+v: got %q, want %q", c.m.etcd.Settings, c.source, got, c.want)
		}
	}
}

func TestImageAndSettingsChangeTogether(t *testing.T) {
	m := machineWith(t, podFile, pod)
	changes, err := m.changesFor(to37, Source{Image: "etcd:3.7.3-0"})
	must(t, err)
	want := strings.NewReplacer("3.6.16", "3.7.3",
		"experimental-initial-corrupt-check", "feature-gates=InitialCorruptCheck").Replace(pod)
	for range 2 {
		must(t, control.SetImage(m.host, m.etcd, "etcd:3.7.3-0", changes, "t"))
		if got := textOf(t, m.host.Path(podFile)); got != want {
			t.Fatalf("got\n%s\nwant\n%s", got, want)
		}
	}
	must(t, control.UndoEdits(m.host, "t", control.EditsOf(m.host, m.etcd, "t")))
	if got := textOf(t, m.host.Path(podFile)); got != pod {
		t.Errorf("undone, the manifest is\n%s", got)
	}
}

func TestNewestSnapshot(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{
		"db", "0000000000000002-0000000000000010.snap", "0000000000000003-00000000000000ff.snap",
		"0000000000000003-0000000000000fff.snap.broken", "0000000000000fff.snap.db",
	} {
		fixture.Put(t, root, "/member/snap/"+name, "")
	}
	if index, err := newestSnapshot(root); index != 0xff || err != nil {
		t.Errorf("got %#x, %v", index, err)
	}
}
