package controlplane

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
)

func machineWith(t *testing.T, files map[string]string) *host.Machine {
	t.Helper()
	root := t.TempDir()
	fixture.Put(t, root, "proc/self/.keep", "")
	for name, text := range files {
		fixture.Put(t, root, name, text)
	}
	return host.Detect(root)
}

func TestFailing(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		files map[string]string
		want  string
	}{
		"unreadable":       {map[string]string{manifests + "kube-apiserver.yaml": "spec:\n  a: b\n - c\n"}, "cannot be read"},
		"missing":          {map[string]string{manifests + "kube-scheduler.yaml": podOfProgram("kube-scheduler")}, "has no manifest"},
		"parked by a plan": {map[string]string{"etc/kubernetes/steward-parked/api.yaml": podOfProgram(apiServer)}, ""},
		"a host for etcd":  {map[string]string{manifests + ".keep": ""}, ""},
	} {
		got := Failing(t.Context(), machineWith(t, x.files), time.Now())
		if (got == nil) != (x.want == "") || (got != nil && !strings.Contains(got.Text, x.want)) {
			t.Errorf("%s: got %+v, want %q", name, got, x.want)
		}
	}
}
