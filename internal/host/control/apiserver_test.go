package control

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// TestEtcdServers: the API server's list is changed where it stands, with all else as it was, in manifests,
// units and their variables.
func TestEtcdServers(t *testing.T) {
	urls := []string{"https://10.0.0.11:2379", "https://10.0.0.14:2379"}
	for _, c := range []struct {
		tree, file, command string // the ExecStart= instead of the tree's
		old, now            string
	}{
		{
			"kubeadm", "etc/kubernetes/manifests/kube-apiserver.yaml", "",
			"--etcd-servers=https://127.0.0.1:2379 # the",
			"--etcd-servers=https://10.0.0.11:2379,https://10.0.0.14:2379 # the",
		},
		{
			"events", "etc/systemd/system/kube-apiserver.service.d/zz-steward.conf", "", "",
			"--etcd-servers=https://10.0.0.11:2379,https://10.0.0.14:2379  $KUBE_ETCD --v 2",
		},
		{
			"events", "etc/kubernetes/apiserver", "ExecStart=/usr/local/bin/kube-apiserver $KUBE_ETCD",
			"--etcd-servers-overrides=", "--etcd-servers=https://10.0.0.11:2379,https://10.0.0.14:2379",
		},
		{
			"events", "etc/kubernetes/apiserver",
			"ExecStart=/usr/local/bin/kube-apiserver --etcd-servers=${SERVERS}", "KUBE_ETCD=",
			"SERVERS=https://10.0.0.11:2379,https://10.0.0.14:2379\n",
		},
	} {
		root := unpackMachine(t, c.tree)
		if c.command != "" {
			fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
				"[Service]\nEnvironmentFile=/etc/kubernetes/apiserver\n"+c.command+"\n")
			text := "KUBE_ETCD='--etcd-servers=https://10.0.0.11:2379 " +
				"--other'\nSERVERS=https://10.0.0.1:2379\n"
			fixture.Put(t, root, "etc/kubernetes/apiserver", text)
			c.old = text
		}
		files := snapshot(t, root)
		m := host.Detect(root)
		p := m.Part("kube-apiserver")[0]
		edits, err := SetEtcdServers(m, p, urls, "t")
		if err != nil {
			t.Fatalf("%s: %v", c.file, err)
		}
		text, err := os.ReadFile(filepath.Join(root, c.file))
		if err != nil || !strings.Contains(string(text), c.now) {
			t.Errorf("%s: got %s, %v, want %q in it", c.file, text, err, c.now)
		}
		got := host.Detect(root).Part("kube-apiserver")[0]
		if !slices.Equal(conf.SplitList(got.Settings["etcd-servers"].Value), urls) {
			t.Errorf("%s: got %v", c.file, got.EtcdServers())
		}
		if again, err := SetEtcdServers(m, p, urls, "t"); err != nil || !slices.Equal(again, edits) ||
			len(edits) != 1 {
			t.Errorf("%s: again: got %v, %v, want %v", c.file, again, err, edits)
		}
		if err := UndoEdits(m, "t", edits); err != nil {
			t.Error(err)
		}
		after := snapshot(t, root)
		for path := range after {
			if strings.Contains(path, ".steward-t") || strings.Contains(path, ".undone-t") {
				delete(after, path)
			}
		}
		if diff := cmp.Diff(files, after); diff != "" {
			t.Errorf("%s: undone:\n%s", c.file, diff)
		}
	}
}

// TestEtcdServersRepeated: a repeated flag, whose values the program combines, is not rewritten.
func TestEtcdServersRepeated(t *testing.T) {
	root := unpackMachine(t, "events")
	fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
		"[Service]\nExecStart=/usr/bin/kube-apiserver --etcd-servers=http://a:1 --etcd-servers http://b:1\n")
	m := host.Detect(root)
	if _, err := SetEtcdServers(m, m.Part("kube-apiserver")[0], []string{"http://c:1"}, "t"); err == nil ||
		!strings.Contains(err.Error(), "several times") {
		t.Errorf("got %v", err)
	}
}
