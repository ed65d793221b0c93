package diagnosis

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

func TestFailingProgram(t *testing.T) {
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
		got := FailingProgram(t.Context(), machineWith(t, x.files), time.Now())
		if (got == nil) != (x.want == "") || (got != nil && !strings.Contains(got.Text, x.want)) {
			t.Errorf("%s: got %+v, want %q", name, got, x.want)
		}
	}
}

// TestPodFileAtFault wants the manifest only if the pod does not get the file that the error names.
func TestPodFileAtFault(t *testing.T) {
	t.Parallel()
	const pod = `metadata: {name: kube-apiserver, namespace: kube-system}
spec:
  containers:
  - name: kube-apiserver
    command: [kube-apiserver, --secure-port=1, --audit-policy-file=FILE]
    volumeMounts: [{name: audit, mountPath: /audit}]
  volumes: [{name: audit, hostPath: {path: /etc/audit}}]
`
	const manifest = "/" + manifests + "kube-apiserver.yaml"
	for file, want := range map[string]string{
		"/audit/policy.yaml": "/etc/audit/policy.yaml", "/audit/typo.yaml": manifest, "/etc/audit/policy.yaml": manifest,
	} {
		log := time.Now().Add(time.Minute).UTC().Format(time.RFC3339Nano) +
			` stderr F E0103 10:00:00.1 1 run.go:72] "command failed" err="loading ` + file + `: bad"` + "\n"
		m := machineWith(t, map[string]string{
			manifest[1:]: strings.Replace(pod, "FILE", file, 1), "etc/audit/policy.yaml": "bad",
			"var/log/pods/kube-system_kube-apiserver-m1_0f/kube-apiserver/2.log": log,
		})
		got := PodKeepsCrashing(t.Context(), m, podOf(m, apiServer), time.Now())
		if got == nil || got.File != want {
			t.Errorf("%s: got %+v, want the file %s", file, got, want)
		}
	}
}

// TestEtcdNotReached: the API server's last words name neither etcd nor the address that was tried.
func TestEtcdNotReached(t *testing.T) {
	t.Parallel()
	const pod = `metadata: {name: kube-apiserver, namespace: kube-system}
spec:
  containers: [{name: kube-apiserver, command: [kube-apiserver, "--etcd-servers=https://10.0.0.9:2379"]}]
`
	for words, blamesEtcd := range map[string]bool{
		"F0103 10:00:00.1 1 instance.go:2] Error creating leases: error creating storage factory: " +
			"context deadline exceeded": true,
		`E0103 10:00:00.1 1 run.go:74] "command failed" err="context deadline exceeded"`: true,
		"Error: unknown flag: --typo": false,
	} {
		at := time.Now().Add(time.Minute).UTC().Format(time.RFC3339Nano)
		m := machineWith(t, map[string]string{
			manifests + "kube-apiserver.yaml":                                    pod,
			"var/log/pods/kube-system_kube-apiserver-m1_0f/kube-apiserver/2.log": at + " stderr F " + words + "\n",
		})
		got := PodKeepsCrashing(t.Context(), m, podOf(m, apiServer), time.Now())
		if got == nil || strings.Contains(got.Remedy[0], "--etcd-servers=https://10.0.0.9:2379") != blamesEtcd {
			t.Errorf("%s: got %+v", words, got)
		}
	}
}
