package config

import (
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
)

// TestNodeWithoutEtcd refuses to connect only if nothing suggests an etcd.
func TestNodeWithoutEtcd(t *testing.T) {
	const listener = "0: 0100007F:094B 00000000:0000 0A 00000000:00000000\n"
	for _, c := range []struct {
		config, sockets   string
		isDaemon, refused bool
	}{
		{refused: true},
		{sockets: strings.Replace(listener, "0A", "06", 1), refused: true},
		{sockets: listener},
		{config: "clusters: [{endpoints: ['http://a:2379']}]"},
		{isDaemon: true},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "etc/systemd/system/k3s-agent.service", "[Service]\nExecStart=/bin/k3s agent\n")
		fixture.Put(t, root, "proc/net/tcp", c.sockets)
		fixture.Put(t, root, "steward.yaml", "store: /backups\nencryption: {none: true}\n"+c.config)
		cfg, err := Resolve(Options{Root: root, Path: filepath.Join(root, "steward.yaml"), AsksOnce: !c.isDaemon})
		if err != nil {
			t.Fatal(err)
		}
		_, err = cfg.Clusters[0].Etcd()
		if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "an agent of k3s") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
