package machines

import "etcd-steward/integration/lab"

// MoveToDocker makes a member of the flavour Kubespray run in a container, as kubespray's deployment type
// "docker" does. The machine is booted again.
func (c *Cluster) MoveToDocker(t lab.T, m *Member) {
	t.Helper()
	m.Systemctl(t, "disable", "-q", "--now", "etcd")
	installRuntime(t, m.Machine)
	installUnpacked(t, m.Machine, "docker.io", "bin/docker", "sbin/dockerd")
	m.WriteFile(t, "/etc/systemd/system/docker.service", dockerUnit, 0o644, "")
	m.Script(t, "systemctl start docker; tar -chC / usr/local/bin/etcd | docker import - "+etcdImage+
		"; rm /usr/local/bin/etcd")
	m.WriteFile(t, "/usr/local/bin/etcd", dockerWrapper, 0o755, "")
	m.WriteFile(t, m.Files.Unit, dockerEtcdUnit, 0o644, "")
	c.Start(t, m)
	c.WaitHealthy(t, m)
}

const dockerUnit = `[Unit]
Requires=containerd.service
After=containerd.service

[Service]
Type=notify
ExecStart=/usr/sbin/dockerd --containerd=/run/containerd/containerd.sock --log-level=warn \
  --storage-driver=vfs --bridge=none --iptables=false --ip-forward=false
Delegate=yes
`

const dockerEtcdUnit = `[Unit]
Requires=docker.service
After=docker.service

[Service]
EnvironmentFile=-/etc/etcd.env
ExecStartPre=-/usr/bin/docker rm -f etcd
ExecStart=/usr/local/bin/etcd
ExecStop=/usr/bin/docker stop etcd
Restart=always
RestartSec=15s

[Install]
WantedBy=multi-user.target
`

const dockerWrapper = `#!/bin/bash
/usr/bin/docker run --restart=on-failure:5 --env-file=/etc/etcd.env --net=host --name=etcd \
  -v /etc/ssl/etcd/ssl:/etc/ssl/etcd/ssl:ro -v /var/lib/etcd:/var/lib/etcd:rw \
  ` + etcdImage + ` /usr/local/bin/etcd "$@"
`
