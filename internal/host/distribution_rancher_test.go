package host

import (
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// rancherNode writes files, whose names may begin with DATA or CONFIG, and detects the machine. The key
// "unit" has the arguments of the server's unit.
func rancherNode(t *testing.T, name string, files map[string]string) *Machine {
	t.Helper()
	root := t.TempDir()
	places := strings.NewReplacer("DATA", "var/lib/rancher/"+name, "CONFIG", "etc/rancher/"+name+"/config.yaml")
	unit := "etc/systemd/system/k3s.service"
	if name == "rke2" {
		unit = "usr/local/lib/systemd/system/rke2-server.service"
	}
	for file, text := range files {
		if file == "unit" {
			file, text = unit, "[Service]\nEnvironmentFile=-/etc/env\nExecStart=/usr/local/bin/"+name+" "+text+"\n"
		}
		fixture.Put(t, root, places.Replace(file), text)
	}
	return Detect(root)
}

// TestRancherDatastore advises a reset exactly where a server has, or had, an etcd.
func TestRancherDatastore(t *testing.T) {
	type files = map[string]string
	const (
		sqlite, wal = "DATA/server/db/state.db", "DATA/server/db/etcd/member/wal/0.wal"
		name, tls   = "DATA/server/db/etcd/name", "DATA/server/tls/etcd/client.crt"
		postgres    = "datastore-endpoint: postgres://k3s:hunter2@db/k3s"
		setUp       = "[Service]\nLoadCredential=etcd-ca:/var/lib/rancher/k3s/server/tls/etcd/server-ca.crt\n"
		hasEtcd     = "--cluster-reset"
	)
	for _, c := range []struct {
		program string
		files   files
		want    string
	}{
		{"k3s", files{"unit": "server", sqlite: "", name: ""}, "SQLite"},
		{"k3s", files{"unit": "server", sqlite: ""}, "--cluster-init"},
		{"k3s", files{"unit": "server --cluster-init=false", "CONFIG": "cluster-init: true", sqlite: ""}, "SQLite"},
		{"k3s", files{"unit": "server -d /big", "big/server/db/state.db": ""}, "/big/server/db/state.db"},
		{"k3s", files{"unit": "server", "CONFIG": postgres, name: "", sqlite: ""}, "datastore-endpoint (postgres)"},
		{"k3s", files{"unit": "server", "etc/env": "K3S_DATASTORE_ENDPOINT=https://a:2379"}, "--endpoints"},
		{"k3s", files{"unit": "server --disable-etcd --server https://a:6443", name: ""}, "disable-etcd"},
		{"k3s", files{"unit": "server", "CONFIG.d/role.YAML": "disable-etcd: yes", wal: ""}, "disable-etcd"},
		{"rke2", files{"unit": "server", "CONFIG": "disable-etcd: true", sqlite: ""}, "SQLite"},
		{"rke2", files{"unit": "server", "CONFIG": postgres, wal: ""}, "datastore-endpoint"},

		{"k3s", files{"unit": "server", wal: "", sqlite: ""}, hasEtcd},
		{"k3s", files{"unit": "server", wal: "", "CONFIG": postgres}, hasEtcd},
		{"k3s", files{"unit": "server --disable-etcd=false", wal: ""}, hasEtcd},
		{"rke2", files{"unit": "server", sqlite: ""}, hasEtcd},
		// The directory of etcd is lost, and k3s may have begun an empty SQLite file since.
		{"k3s", files{"unit": "server", tls: ""}, hasEtcd},
		{"k3s", files{"unit": "server --cluster-init --node-ip 10.0.0.1", sqlite: ""}, hasEtcd},
		{"k3s", files{"unit": "server", "etc/env": "K3S_URL=https://a:6443", sqlite: ""}, hasEtcd},
		{"k3s", files{"unit": "server", "CONFIG": "server: https://a:6443", sqlite: ""}, hasEtcd},
		{"k3s", files{"unit": "server", sqlite: "", "DATA/server/db/etcd/config": "{}"}, hasEtcd},
		{"k3s", files{"unit": "server", sqlite: "", "DATA/server/db/snapshots/etcd-snapshot-a-1": ""}, hasEtcd},
		{"k3s", files{"unit": "server", sqlite: "", sqlite + ".migrated": ""}, hasEtcd},
		{"k3s", files{"unit": "server", sqlite: "", "DATA/server/db/etcd.broken/member/x": ""}, hasEtcd},
		{"k3s", files{"unit": "server", sqlite: "", "etc/systemd/system/stewardd.service.d/50-setup.conf": setUp}, hasEtcd},
		{"k3s", files{"unit": "server", "DATA/agent/client-kubelet.crt": ""}, hasEtcd},
		{"rke2", files{"unit": "server", tls: "", "DATA/agent/client-kubelet.crt": ""}, hasEtcd},
	} {
		m := rancherNode(t, c.program, c.files)
		if m.Owner == nil {
			t.Errorf("%s %v: not recognised", c.program, c.files)
			continue
		}
		err := m.Refuse(Restore)
		for _, said := range []string{
			err.Error() + fail.AdviceOf(err).String(), hint.Join("; ", m.Owner.RestoreSteps("/snapshot.db")...).String(),
			m.Owner.Adapt(hint.F("{steward restore survivor}")).String(),
		} {
			if !strings.Contains(said, c.want) || strings.Contains(said, "hunter2") ||
				c.want != hasEtcd && strings.Contains(said, hasEtcd) {
				t.Errorf("%s %v: want %q in: %s", c.program, c.files, c.want, said)
			}
		}
	}
}

// TestRancherAgent: RKE2's archive installs the server's unit on agents too.
func TestRancherAgent(t *testing.T) {
	type files = map[string]string
	for _, c := range []struct {
		program string
		files   files
	}{
		{"k3s", files{"etc/systemd/system/k3s-agent.service": "[Service]\nExecStart=/usr/local/bin/k3s agent\n"}},
		{"k3s", files{"unit": "agent --server https://a:6443"}},
		{"rke2", files{"unit": "server", "etc/systemd/system/multi-user.target.wants/rke2-agent.service": ""}},
		{"rke2", files{"unit": "server", "DATA/agent/client-kubelet.crt": "", "DATA/server/manifests/a": ""}},
	} {
		m := rancherNode(t, c.program, c.files)
		if _, err := m.Etcd(""); m.Owner != nil || !strings.Contains(err.Error(), "an agent of "+c.program) {
			t.Errorf("%v: owner %v, %v", c.files, m.Owner, err)
		}
	}
}

// TestK3sBesideItsDatastore: k3s writes db/etcd/name even if it runs no etcd.
func TestK3sBesideItsDatastore(t *testing.T) {
	m := rancherNode(t, "k3s", map[string]string{
		"unit": "server --datastore-endpoint=http://127.0.0.1:2379", "DATA/server/db/etcd/name": "",
		"etc/systemd/system/etcd.service": "[Service]\nExecStart=/usr/bin/etcd --name a\n",
	})
	if _, err := m.Etcd(""); err != nil || m.Owner != nil {
		t.Errorf("owner %v, %v", m.Owner, err)
	}
}

func TestK3sInstalledOtherwise(t *testing.T) {
	m := rancherNode(t, "k3s", map[string]string{
		"etc/systemd/system/k3s-blue.service": "[Service]\nExecStart=/usr/local/bin/k3s server -d /big\n",
		"CONFIG.d/50-join.yaml":               "server: https://a:6443",
		"big/server/db/etcd/config":           "listen-client-urls: https://[::1]:2379,https://[fd00::1]:2379",
	})
	if m.Owner == nil || m.Owner.Endpoint != "https://[::1]:2379" {
		t.Fatalf("owner %+v", m.Owner)
	}
	const comment = `"server:" of /etc/rancher/k3s/config.yaml.d/50-join.yaml commented out`
	steps := fail.AdviceOf(m.Refuse(Restore)).String()
	if !strings.Contains(steps, "systemctl stop k3s-blue") || !strings.Contains(steps, comment) ||
		!strings.Contains(m.Owner.Native(reset).String(), comment) {
		t.Errorf("restore: %s\nreset: %s", steps, m.Owner.Native(reset))
	}
}
