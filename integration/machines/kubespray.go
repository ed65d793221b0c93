package machines

import (
	"path"
	"strings"

	"etcd-steward/integration/lab"
)

// kubesprayRole follows what kubespray's etcd role has produced with its defaults, for etcd 3.6.
var kubesprayRole = flavour{
	prefix: "etcd", token: "k8s_etcd", owner: "etcd", files: kubesprayFiles, install: installAsRole,
	configure: kubesprayEnv,
	extra: func(string) []setting {
		return []setting{
			{"metrics", "basic"},
			{"election-timeout", "5000"},
			{"heartbeat-interval", "250"},
			{"proxy", "off"},
			{"auto-compaction-retention", "8"},
			{"quota-backend-bytes", "2147483648"},
			{"max-request-bytes", "1572864"},
			{"log-level", "info"},
			{"max-snapshots", "5"},
			{"max-wals", "5"},
			{"experimental-initial-corrupt-check", "True"},
			{"experimental-watch-progress-notify-interval", "5s"},
		}
	},
}

// installAsRole lets etcd run as root, although its certificates belong to the user etcd. Every host has the
// key of the CA.
func installAsRole(t lab.T, c *Cluster, m *Member) {
	t.Helper()
	installUnit("EnvironmentFile="+m.Files.Config+"\nExecStart=/usr/local/bin/etcd")(t, c, m)
	m.WriteFile(t, m.Files.Unit, strings.Replace(m.ReadFile(t, m.Files.Unit), "User=etcd", "User=root", 1), 0o644, "")
	m.Must(t, "chown", "root:root", m.DataDir)
	m.Systemctl(t, "daemon-reload")
	if c.CA != nil {
		m.WriteFile(t, path.Join(path.Dir(m.Files.CA), "ca-key.pem"), c.CA.KeyPEM(t), 0o640, "etcd")
	}
}

// markExisting does what the role does once a cluster has formed. Then no member starts without its data.
func (c *Cluster) markExisting(t lab.T) {
	t.Helper()
	if c.Opts.Flavour != KubesprayRole {
		return
	}
	for _, m := range c.Members {
		m.Must(t, "sed", "-i", "s/_STATE=new$/_STATE=existing/", m.Files.Config)
	}
}
