package machines

import (
	"fmt"
	"strings"

	"etcd-steward/integration/lab"
)

// Events runs a second etcd beside each member of a cluster of kubespray, as that does for events:
// etcd-events.service, with the same certificates. The result is for clients only: Start and Stop do not
// apply.
func (c *Cluster) Events(t lab.T) *Cluster {
	t.Helper()
	events := &Cluster{CA: c.CA, Pair: c.Pair, Opts: c.Opts}
	ports := strings.NewReplacer(":2379", ":2383", ":2380", ":2382")
	for _, m := range c.Members {
		e := *m
		e.MemberName, e.DataDir = m.MemberName+"-events", "/var/lib/etcd-events"
		e.Endpoint, e.PeerURL = ports.Replace(m.Endpoint), ports.Replace(m.PeerURL)
		e.Files.Config, e.Files.Unit = "/etc/etcd-events.env", "/etc/systemd/system/etcd-events.service"
		events.Members = append(events.Members, &e)
	}
	for _, e := range events.Members {
		install := installUnit("EnvironmentFile=" + e.Files.Config + "\nExecStart=/usr/local/bin/etcd")
		if c.Opts.Flavour == KubesprayRole {
			install, events.Opts.Token = installAsRole, "k8s_events_etcd"
		}
		install(t, events, e)
		events.Configure(t, e, events.InitialCluster(), "new")
		e.WriteFile(t, e.Files.Config, ports.Replace(e.ReadFile(t, e.Files.Config)), 0o640, "")
		e.Script(t, "systemctl enable -q etcd-events; systemctl start --no-block etcd-events")
	}
	events.WaitHealthy(t)
	events.markExisting(t)
	return events
}

// RunAPIServerUnit runs a real kube-apiserver as a unit on a member's machine, with its events in another
// cluster.
func (c *Cluster) RunAPIServerUnit(t lab.T, m *Member, events *Cluster) {
	t.Helper()
	m.Install(t, lab.KubeTool(t, "kube-apiserver"), "/usr/local/bin/kube-apiserver")
	m.WriteFile(t, "/etc/systemd/system/kube-apiserver.service", fmt.Sprintf(`[Service]
ExecStart=/usr/local/bin/kube-apiserver --advertise-address=%s --authorization-mode=Node,RBAC \
  --etcd-servers=%s "--etcd-servers-overrides=/events#%s" \
  --etcd-cafile=%s --etcd-certfile=%s --etcd-keyfile=%s --tls-cert-file=%s --tls-private-key-file=%s \
  --service-account-key-file=%[8]s --service-account-signing-key-file=%[8]s \
  --service-account-issuer=https://kubernetes.default.svc --service-cluster-ip-range=10.96.0.0/16
Restart=always
TimeoutStopSec=10

[Install]
WantedBy=multi-user.target
`, m.IP, strings.Join(c.Endpoints(), ","), strings.Join(events.Endpoints(), ";"), m.Files.CA,
		m.Files.Client.Cert, m.Files.Client.Key, m.Files.Server.Cert, m.Files.Server.Key), 0o644, "")
	m.Script(t, "systemctl daemon-reload; systemctl enable -q --now kube-apiserver")
}
