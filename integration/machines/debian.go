package machines

import (
	"path/filepath"
	"strings"

	"etcd-steward/integration/lab"
)

// DebianDataDir is the data directory that the unit of Debian's etcd names.
const DebianDataDir = "/var/lib/etcd/default"

const (
	debianUnit     = "/lib/systemd/system/etcd.service"
	debianDefaults = "/etc/default/etcd"
)

// InstallDebianEtcd leaves the machine as `apt install etcd-server etcd-client` does: an etcd 3.4 without any
// settings runs on localhost. Only the machine's own etcdctl reaches it.
func (m *Machine) InstallDebianEtcd(t lab.T) {
	t.Helper()
	m.UnpackDebianEtcd(t)
	m.Systemctl(t, "enable", "-q", "--now", "etcd")
}

// UnpackDebianEtcd is [Machine.InstallDebianEtcd] where a policy keeps packages from starting services.
func (m *Machine) UnpackDebianEtcd(t lab.T) {
	t.Helper()
	installUnpacked(t, m, "etcd-server", "bin/etcd", "bin/etcdctl")
	m.WriteFile(t, debianUnit, debianFile(t, debianUnit), 0o644, "")
	m.WriteFile(t, debianDefaults, debianFile(t, debianDefaults), 0o644, "")
	m.Script(t, addEtcdUser+"; install -d -m 700 -o etcd -g etcd /var/lib/etcd; systemctl daemon-reload")
}

// debianFile returns a file of the package.
func debianFile(t lab.T, path string) string {
	t.Helper()
	return readHost(t, filepath.Join(filepath.Dir(require(t)), "etcd-server", path))
}

func debianFiles(machine string) Files {
	files := hostFiles(debianDefaults)(machine)
	files.Unit = debianUnit
	return files
}

func installDebian(t lab.T, c *Cluster, m *Member) {
	t.Helper()
	m.DataDir = DebianDataDir
	m.UnpackDebianEtcd(t)
	if c.Opts.Version != "3.4" {
		m.Install(t, lab.Tool(t, "etcd-"+c.Opts.Version), "/usr/bin/etcd")
	}
}

// debianEnv appends the settings to the package's file, except those that its unit has.
func debianEnv(t lab.T, m *Member, settings []setting) {
	t.Helper()
	var b strings.Builder
	b.WriteString(debianFile(t, debianDefaults))
	for _, s := range settings {
		if s != (setting{"name", m.Name}) && s != (setting{"data-dir", DebianDataDir}) {
			b.WriteString(s.env())
		}
	}
	m.WriteFile(t, m.Files.Config, b.String(), 0o644, "")
}
