package healthcmd

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

func TestDoctorNamesManifest(t *testing.T) {
	t.Parallel()
	const scheduler = "metadata: {name: kube-scheduler}\nspec: {containers: [{name: s, command: [kube-scheduler]}]}\n"
	for name, x := range map[string]struct{ text, want string }{
		"kube-apiserver.yaml": {"spec:\n  a: b\n - c\n", "the manifest of kube-apiserver cannot be read"},
		"kube-scheduler.yaml": {scheduler, "kube-apiserver has no manifest"},
		"etcd.yaml":           {stoppedPod, ""},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		fixture.Put(t, root, "etc/kubernetes/manifests/"+name, x.text)
		got := crashing(t.Context(), host.Detect(root), recovery.Master{})
		if (len(got) == 0) != (x.want == "") || (len(got) > 0 && !strings.Contains(got[0].Means, x.want)) {
			t.Errorf("only %s: got %+v, want %q", name, got, x.want)
		}
	}
}
