package control

import (
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

// TestLacksEtcd: an API server that may be using another etcd is never ended.
func TestLacksEtcd(t *testing.T) {
	for servers, want := range map[string]bool{
		"https://127.0.0.1:2379":                       true,
		"https://127.0.0.1:2379,https://10.0.0.2:2379": false,
		"https://10.0.0.2:2379":                        false,
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		for name, flag := range map[string]string{
			"etcd": "--listen-client-urls=https://127.0.0.1:2379", "kube-apiserver": "--etcd-servers=" + servers,
		} {
			fixture.Put(t, root, "/etc/kubernetes/manifests/"+name+".yaml",
				"metadata: {name: "+name+"}\nspec: {containers: [{command: ["+name+", '"+flag+"']}]}\n")
		}
		m := host.Detect(root)
		if got := New(m).lacksEtcd(m.Part("kube-apiserver")[0], nil); got != want {
			t.Errorf("%s: got %t", servers, got)
		}
	}
}
