package examiner

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/probe"
)

const stoppedPod = `kind: Pod
metadata: {name: etcd, namespace: kube-system}
spec:
  hostNetwork: true
  containers:
  - name: etcd
    image: etcd:3.6.5
    command: [etcd, --data-dir=/var/lib/etcd, --listen-peer-urls=http://` + lab.NoListener + `,
      --listen-client-urls=http://CLIENTS]
    volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
  volumes: [{name: data, hostPath: {path: /var/lib/etcd}}]
`

// TestManualObstacle has an etcd that is down, and has left no error.
func TestManualObstacle(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	forge.Must(c.Client(t).Put(t.Context(), "/registry/pods/default/web", "a key makes it data"))
	c.Stop(0)
	l := forge.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	taken := l.Addr().String()
	const fstab = "/dev/sdb /var/lib/etcd ext4 nofail 0 2\n"
	for name, x := range map[string]struct {
		hasData              bool
		clients, fstab, want string
	}{
		"only stopped":              {true, lab.NoListener, "", ""},
		"a taken port":              {true, taken, "", taken},
		"a taken port, and no data": {false, taken, "", taken},
		"data without its mount":    {true, lab.NoListener, fstab, ""},
		"no mount":                  {false, taken, fstab, "nothing is mounted"},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "etc/kubernetes/manifests/etcd.yaml", strings.Replace(stoppedPod, "CLIENTS", x.clients, 1))
		fixture.Put(t, root, "etc/fstab", x.fstab)
		fixture.Put(t, root, "var/lib/etcd/.keep", "")
		data := filepath.Join(root, "var/lib/etcd/member")
		if x.hasData {
			forge.Must(0, os.Rename(c.DataDir(0)+"/member", data))
		}
		m := host.Detect(root)
		e := forge.Must(m.Etcd(""))
		start := diagnosis.Latest(t.Context(), control.New(m), e)
		silence := []health.Finding{{Severity: health.Critical}}
		f := recovery.Observe(health.Input{View: &probe.View{}}, silence)
		glance(t.Context(), Member{Machine: m, Etcd: e, Start: start}, &f)
		outlook := recovery.Foresee(f)
		got := outlook.Cause
		if outlook.Repairs != (x.want == "") || (!outlook.Repairs && !strings.Contains(got.Text, x.want)) {
			t.Errorf("%s: got %+v, want %q", name, outlook, x.want)
		}
		if x.hasData {
			forge.Must(0, os.Rename(data, c.DataDir(0)+"/member"))
		}
	}
}
