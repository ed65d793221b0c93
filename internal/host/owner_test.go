package host

import (
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// TestOwner: a distribution is recognised by its own files, and every operation is refused with its own
// command.
func TestOwner(t *testing.T) {
	unit := "[Service]\nExecStart=/usr/bin/etcd --name a\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"nothing": {nil, ""},
		"k3s with its own etcd": {
			map[string]string{"var/lib/rancher/k3s/server/db/etcd/config": ""},
			"k3s",
		},
		"a k3s server": {map[string]string{
			"etc/systemd/system/k3s.service": "[Service]\nExecStart=/usr/local/bin/k3s server\n",
		}, "k3s"},
		"k3s beside another etcd": {map[string]string{
			"etc/systemd/system/k3s.service":  "x",
			"etc/systemd/system/etcd.service": unit,
		}, ""},
		"k3s's etcd beside one": {map[string]string{
			"var/lib/rancher/k3s/server/db/etcd/config": "",
			"etc/systemd/system/etcd.service":           unit,
		}, "k3s"},
		"a k3s agent": {map[string]string{
			"etc/systemd/system/k3s-agent.service": "x",
			"var/lib/rancher/k3s/agent/x":          "",
		}, ""},
		"RKE2 with its static pod": {map[string]string{
			"var/lib/rancher/rke2/server/tls/etcd/client.crt": "",
			"var/lib/rancher/rke2/agent/pod-manifests/etcd.yaml": "metadata: {name: etcd}\nspec: " +
				"{containers: [{command: [etcd]}]}\n",
		}, "rke2"},
		"OpenShift": {map[string]string{
			"etc/kubernetes/static-pod-resources/etcd-certs/x": "",
		}, "OpenShift"},
		"kOps": {map[string]string{
			"etc/kubernetes/manifests/etcd-manager-main.yaml": "{}",
		}, "kOps (etcd-manager)"},
		"kOps as it is installed": {map[string]string{
			"etc/kubernetes/manifests/etcd-main.manifest": "metadata: {name: etcd-manager-main}\nspec: " +
				"{containers: [{image: registry.k8s.io/etcdadm/etcd-manager-slim:v3.0.20250704, command: " +
				"[/bin/sh, -c, exec /etcd-manager]}]}\n",
		}, "kOps (etcd-manager)"},
		"Talos": {map[string]string{"etc/os-release": "ID=talos\n"}, "Talos"},
		"not Talos": {
			map[string]string{"etc/os-release": "ID=debian\nVARIANT_ID=talos\n"},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for path, text := range c.files {
				fixture.Put(t, root, path, text)
			}
			m := Detect(root)
			got := ""
			if m.Owner != nil {
				got = m.Owner.Name
			}
			if got != c.want {
				t.Fatalf("owner: got %q, want %q", got, c.want)
			}
			for _, op := range Operations {
				err := m.Refuse(op)
				if (err != nil) != (c.want != "") {
					t.Errorf("%s: %v", op, err)
				}
				if err != nil && (fail.ExitCode(err) != fail.Unsafe || fail.AdviceOf(err).IsZero() ||
					!strings.Contains(err.Error(), c.want)) {
					t.Errorf("%s: %v, hint %q", op, err, fail.AdviceOf(err).String())
				}
			}
		})
	}
}

// TestRKE1 has an etcd that only its certificates show.
func TestRKE1(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "etc/kubernetes/ssl/kube-etcd-10-0-0-1.pem", "")
	if _, err := Detect(root).Etcd(""); err == nil || !strings.Contains(err.Error(), "RKE1 seems to run etcd") {
		t.Errorf("got %v", err)
	}
}

// TestRKE2Steps moves the data directory in a drop-in of the configuration.
func TestRKE2Steps(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "etc/rancher/rke2/config.yaml.d/50-disk.yaml", `"data-dir": /srv/rke2/`)
	fixture.Put(t, root, "srv/rke2/server/db/etcd/config", "{}")
	got := fail.AdviceOf(Detect(root).Refuse(Restore)).String()
	for _, want := range []string{
		"export --to-revision newest", "--etcd-s3=false",
		"systemctl stop rke2-server && env RKE2_DATA_DIR=/srv/rke2 rke2-killall.sh",
		"--token-file=/srv/rke2/server/token", ":9345", "/srv/rke2/server/db.old", "--adopt",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in %s", want, got)
		}
	}
}

// TestK3sUnit checks that the steps repeat what the installer has stored in the unit, without its secrets.
func TestK3sUnit(t *testing.T) {
	const installed = "server \\\n\t'--server' \\\n\t'https://10.0.0.1:6443' \\\n\t'--node-ip' \\\n\t'10.0.0.2' " +
		"\\\n\t'--data-dir' \\\n\t'/big' \\\n"
	for _, c := range []struct{ args, variables, config, want, port string }{
		{installed, "", "data-dir: /other", "k3s server --node-ip 10.0.0.2 --data-dir /big", "6443"},
		{"server -s=https://10.0.0.1 -t hunter2 -d=/big/ --cluster-init", "", "", "k3s server -d=/big/ --cluster-init", "6443"},
		{
			"server --etcd-s3 --etcd-s3-secret-key -hunter2 --agent-token=hunter2 $MORE",
			"MORE=--https-listen-port 7443\nK3S_DATA_DIR=/big\nK3S_URL=https://10.0.0.1\nK3S_TOKEN=hunter2", "",
			"env K3S_DATA_DIR=/big k3s server --etcd-s3 --https-listen-port 7443", "7443",
		},
		{"server", "K3S_DATA_DIR=/other", "data-dir: /big", "env K3S_DATA_DIR=/other k3s server", "6443"},
		{"server -c /etc/own.yaml", "", "data-dir: /other", "k3s server -c /etc/own.yaml", "6443"},
	} {
		root := t.TempDir()
		for name, text := range map[string]string{
			"etc/systemd/system/k3s.service": "[Service]\nEnvironmentFile=-/etc/systemd/system/k3s.service.env\n" +
				"ExecStart=/usr/local/bin/k3s " + c.args + "\n",
			"etc/systemd/system/k3s.service.env": c.variables + "\n", "etc/rancher/k3s/config.yaml": c.config,
			"etc/own.yaml.d/disk.yml": "data-dir: /big", "big/server/db/etcd/config": "{}",
		} {
			fixture.Put(t, root, name, text)
		}
		m := Detect(root)
		if m.Owner.Token() != "/big/server/token" || m.Owner.CA != "/big/server/tls/etcd/server-ca.crt" {
			t.Errorf("%s: token %s, CA %s", c.args, m.Owner.Token(), m.Owner.CA)
		}
		got := fail.AdviceOf(m.Refuse(Restore)).String() + m.Owner.Native(reset).String()
		if strings.Count(got, c.want+" --cluster-reset") != 2 || strings.Contains(got, "hunter2") ||
			!strings.Contains(got, ":"+c.port+`" and "token-file: /big/server/token"`) {
			t.Errorf("%s: want %q in: %s", c.args, c.want, got)
		}
	}
}

// A snapshot file needs no export from a store.
func TestAdaptFile(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "var/lib/rancher/rke2/server/db/etcd/config", "{}")
	got := Detect(root).Owner.Adapt(hint.F("{steward restore plan --from-file snapshot.db}")).String()
	if !strings.Contains(got, "--cluster-reset-restore-path") || strings.Contains(got, "steward restore plan") ||
		strings.HasPrefix(got, "export") {
		t.Errorf("got %s, want the distribution's own restore", got)
	}
}
