package control

import (
	"testing"

	"etcd-steward/internal/host"
)

func TestSwitchEndpointsAsTyped(t *testing.T) {
	for _, typed := range []string{"http://a:1,http://b:1", "a:1, b:1", "['a:1', 'HTTP://b:1']"} {
		y := &yamlText{text: []byte("clusters:\n- endpoints: " + typed + "\n")}
		switchCluster(y, "0", nil, true)
		if got := y.valueAt("clusters", "0", "endpoints"); got != "https://a:1,https://b:1" {
			t.Errorf("%s: got %q (%v)", typed, got, y.err)
		}
	}
}

// TestRepeatedKey: as for the kubelet, the last one counts.
func TestRepeatedKey(t *testing.T) {
	const head, last = "spec:\n  containers:\n  - image: etcd\n", "    command: [etcd, --name=b]\n"
	y := &yamlText{text: []byte(head + "    command: [etcd, --name=a]\n" + last)}
	m := &host.Machine{Root: t.TempDir()}
	w, err := m.WithManifest(&host.Workload{Kind: host.StaticPod, Manifest: "/etcd.yaml"}, y.text)
	if err != nil || w.Member() != "b" || !samePod(y.text, []byte(head+last)) {
		t.Errorf("got %+v, %v", w, err)
	}
	if y.removeKey("spec", "containers", "0", "command"); string(y.text) != head {
		t.Errorf("after the removal: %s (%v)", y.text, y.err)
	}
}
