package control

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"etcd-steward/internal/host"
)

// TestForceConfigFile: an etcd with a config file is forced by a copy of it wherever it can be told to read
// one. Afterwards all is as before, also if another process undoes it.
func TestForceConfigFile(t *testing.T) {
	const (
		config   = "srv/conf/etcd.yml"
		settings = "name: m1\ndata-dir: /data\nlisten-client-urls: http://127.0.0.1:2379\n"
		service  = "etc/systemd/system/etcd.service"
		manifest = "etc/kubernetes/manifests/etcd.yaml"
		docker   = "[Service]\nExecStart=/usr/bin/docker run --net=host -v /srv/conf%[1]s:/conf%[1]s " +
			"etcd:v3.6.0 etcd --config-file /conf/etcd.yml\n"
		pod = "metadata: {name: etcd}\nspec:\n  hostNetwork: true\n  containers:\n  - command: [%s]\n" +
			"    volumeMounts: [{name: c, mountPath: /conf%[2]s}]\n" +
			"  volumes: [{name: c, hostPath: {path: /srv/conf%[2]s}}]\n"
		command = "etcd, --config-file=/conf/etcd.yml"
	)
	for name, c := range map[string]struct {
		file, text string
		copied     bool
	}{
		"unit":         {service, "[Service]\nExecStart=/usr/bin/etcd --config-file /" + config + "\n", true},
		"pod":          {manifest, fmt.Sprintf(pod, command, ""), true},
		"pod, file":    {manifest, fmt.Sprintf(pod, command, "/etcd.yml"), true},
		"pod, shell":   {manifest, fmt.Sprintf(pod, "sh, -c, etcd --config-file /conf/etcd.yml", ""), false},
		"docker":       {service, fmt.Sprintf(docker, ""), true},
		"docker, file": {service, fmt.Sprintf(docker, "/etcd.yml"), false},
		"docker, variable": {service, "[Service]\nExecStart=/usr/bin/docker run --net=host " +
			"-v /srv/conf:/conf -e ETCD_CONFIG_FILE=/conf/etcd.yml etcd:v3.6.0\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			files := fstest.MapFS{config: {Data: []byte(settings)}, c.file: {Data: []byte(c.text)}}
			if err := os.CopyFS(root, files); err != nil {
				t.Fatal(err)
			}
			unchanged := func(file string) bool {
				text, _ := os.ReadFile(filepath.Join(root, file))
				return string(text) == string(files[file].Data)
			}
			m := host.Detect(root)
			if err := ForceNewCluster(t.Context(), m, &m.Etcds[0], "tag"); err != nil {
				t.Fatal(err)
			}
			m = host.Detect(root)
			forced := m.Etcds[0]
			if forced.Value(forceFlag) != "true" || unchanged(config) != c.copied {
				t.Errorf("etcd reads %s: %v", forced.Config, forced.Settings)
			}
			if err := UndoForceNewCluster(m, &m.Etcds[0], "tag"); err != nil {
				t.Fatal(err)
			}
			now := host.Detect(root).Etcds[0]
			if now.Config != "/"+config || !unchanged(config) || !unchanged(c.file) ||
				c.copied && m.Tree().Exists(forced.Config) {
				t.Errorf("a file is left or changed; etcd reads %s: %v", now.Config, now.Settings)
			}
		})
	}
}
