package healthcmd

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// TestFindSetAside wants all that steward has named, and nothing of a person or another program.
func TestFindSetAside(t *testing.T) {
	root := forge.Must(filepath.EvalSymlinks(t.TempDir()))
	t.Setenv("TMPDIR", root+"/tmp")
	create := func(path string) {
		path = filepath.Join(root, path)
		forge.Must(0, os.MkdirAll(filepath.Dir(path), 0o700))
		forge.Must(0, os.WriteFile(path, nil, 0o600))
	}
	const plan, id = "tls-enable-0123456789abcdef", "01KE0000000000000000000000"
	old := disk.AsideSuffix(time.Now().AddDate(-1, 0, 0))
	want := map[string]host.KeptSort{
		"/srv/data.bak-" + old + "-5ce6ee":                  host.OldData,
		"/srv/data/bak-" + old:                              host.OldData,
		"/srv/data/member.bak-20270101T095537.123Z-unused":  host.OldData,
		"/var/lib/etcd/default.bak-" + old:                  host.OldData,
		"/srv/data.new-" + old + "-5ce6ee":                  host.UnusedData,
		"/srv/data.steward-" + id + ".partial":              host.Leftover,
		"/tmp/steward-scratch-1":                            host.Leftover,
		"/spool/steward-scratch-2":                          host.Leftover,
		"/state/restores/1":                                 host.OldSnapshot,
		"/state/backups/" + plan + ".db.zst.age":            host.OldSnapshot,
		"/state/survivors/20270101T095537.123Z.db":          host.OldSnapshot,
		"/state/store":                                      host.OldSnapshot,
		"/etc/kubernetes/steward-kept":                      host.OldFile,
		"/etc/kubernetes/steward-parked/a.yaml.steward-old": host.OldFile,
		"/etc/kubernetes/pki/etcd/.steward-" + plan:         host.OldFile,
		"/etc/kubernetes/pki/.steward-ca-20270101-095537":   host.OldFile,
		"/etc/kubernetes/pki/etcd/ca.key.retired-" + plan:   host.OldFile,
		"/etc/kubernetes/admin.conf.steward-" + old:         host.OldFile,
		"/etc/steward/steward.yaml.before-" + old:           host.OldFile,
		"/etc/kubernetes/steward-parked/etcd.yaml":          host.HeldManifest,
	}
	for path := range want {
		if !strings.HasSuffix(path, "/etcd.yaml") {
			create(path + "/main/timeline/snapshots/x")
		}
	}
	for _, path := range []string{
		"/srv/data/member/snap/db", "/srv/data.bak-monday", "/srv/other.bak-" + old, "/srv/data.old",
		"/srv/databak-" + old, "/srv/other.steward-" + id, "/etc/kubernetes/kubelet.conf.before-move",
		"/etc/kubernetes/pki/.a.crt.steward-swap", "/etc/kubernetes/etcd.conf.steward-force", "/state/plans/x",
		"/etc/kubernetes/pki/.steward-csr-0123456789abcdef/a.crt.key",
	} {
		create(path)
	}
	forge.Must(0, os.WriteFile(root+"/etc/kubernetes/steward-parked/etcd.yaml", []byte(`{"apiVersion": "v1",
		"kind": "Pod", "metadata": {"name": "etcd", "namespace": "kube-system"}, "spec": {
		"volumes": [{"name": "d", "hostPath": {"path": "/srv/data"}}], "containers": [{"name": "etcd",
		"command": ["etcd", "--data-dir=/data"], "volumeMounts": [{"name": "d", "mountPath": "/data"}]}]}}`), 0o600))
	got := map[string]host.KeptSort{}
	for _, k := range findSetAside(host.Detect(root), root+"/state", root+"/spool") {
		got[strings.TrimPrefix(k.Path, root)] = k.Sort
		if time.Since(k.Since) > time.Hour {
			t.Errorf("%s is dated by its name: %v", k.Path, k.Since)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("found %v\nwant  %v", got, want)
	}
}
