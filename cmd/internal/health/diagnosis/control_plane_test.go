package diagnosis

import (
	"errors"
	"fmt"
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
		if got == nil || strings.Contains(got.Remedy[0].String(), "--etcd-servers=https://10.0.0.9:2379") != blamesEtcd {
			t.Errorf("%s: got %+v", words, got)
		}
	}
}

func TestJudgeProgram(t *testing.T) {
	t.Parallel()
	now, down := time.Now(), errors.New("down")
	ago := func(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }
	crashed := func(attempt int, lived time.Duration, reason string) programFacts {
		return programFacts{refusal: down, crash: &crash{ago(5 + lived), ago(5), attempt, reason}}
	}
	const badFlag, noEtcd = "Error: unknown flag: --x", "Error creating leases: context deadline exceeded"
	for name, c := range map[string]struct {
		programFacts
		// waited and served are in seconds: how long the look has lasted, and etcd has served.
		waited, served time.Duration
		want           ProgramState
	}{
		"ready":                        {programFacts{started: ago(3)}, 0, 999, ProgramWorks},
		"just started":                 {programFacts{started: ago(3), refusal: down}, 20, 999, ProgramStarting},
		"never ready":                  {programFacts{started: ago(600), refusal: down}, 20, 999, ProgramFails},
		"but a look waits a moment":    {programFacts{started: ago(600), refusal: down}, 1, 999, ProgramStarting},
		"and longer if etcd is new":    {programFacts{started: ago(600), refusal: down}, 20, 20, ProgramStarting},
		"a first crash":                {crashed(0, 1, badFlag), 0, 999, ProgramStarting},
		"a second one":                 {crashed(1, 1, badFlag), 0, 0, ProgramFails},
		"one crash after a long life":  {crashed(3, 900, badFlag), 0, 999, ProgramStarting},
		"crashes while etcd was down":  {crashed(4, 20, noEtcd), 20, 20, ProgramStarting},
		"crashes although etcd serves": {crashed(4, 20, noEtcd), 0, 999, ProgramFails},
		"the kubelet is about to act":  {programFacts{refusal: down, changed: ago(30)}, 30, 999, ProgramStarting},
		"the kubelet does not act":     {programFacts{refusal: down, changed: ago(300)}, 20, 999, ProgramFails},
		"rejected":                     {programFacts{started: ago(20), refusal: errRejected}, 20, 999, ProgramFails},
		"no wait is endless":           {programFacts{started: ago(1), refusal: down}, 500, 999, ProgramFails},

		"a hidden health check":   {programFacts{started: ago(60), refusal: down, hidden: ago(60)}, 0, 999, ProgramUnseen},
		"which every start hides": {programFacts{started: ago(60), refusal: down, hidden: ago(2)}, 0, 999, ProgramStarting},
	} {
		if got := c.judge(now, ago(c.waited), ago(c.served)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

const manifests = "etc/kubernetes/manifests/"

func podOfProgram(name string) string {
	return fmt.Sprintf("metadata: {name: %s, namespace: kube-system}\n"+
		"spec: {containers: [{name: %[1]s, command: [%[1]s, --secure-port=1]}]}\n", name)
}

// TestCheckControlPlane has machines without a process, and without a container runtime.
func TestCheckControlPlane(t *testing.T) {
	t.Parallel()
	stamp := time.Now().Add(time.Second).UTC().Format(time.RFC3339Nano)
	crashLog := stamp + ` stderr F E0103 10:00:00.1 1 run.go:72] "command failed" err="open /audit.yaml: no such file"` +
		"\n" + stamp + " stderr F I0103 10:00:00.2 1 server.go:1] shutting down\n"
	for want, files := range map[string]map[string]string{
		`keeps crashing "command failed" err="open /audit.yaml: no such file"`: {
			manifests + "kube-apiserver.yaml":                                    podOfProgram(apiServer),
			"var/log/pods/kube-system_kube-apiserver-m1_0f/kube-apiserver/2.log": crashLog,
		},
		"cannot be read parse the manifest": {manifests + "kube-apiserver.yaml": "spec:\n  a: b\n - c\n"},
		"has no manifest":                   {manifests + "kube-scheduler.yaml": podOfProgram("kube-scheduler")},
		"is parked":                         {"etc/kubernetes/steward-parked/api.yaml": podOfProgram(apiServer)},
		"the kubelet is not running":        {manifests + "kube-apiserver.yaml": podOfProgram(apiServer)},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "proc/self/.keep", "")
		for name, text := range files {
			fixture.Put(t, root, name, text)
		}
		m := host.Detect(root)
		got := CheckControlPlane(t.Context(), m, time.Now(), t.Logf)
		cause := got[0].Cause
		if !HasControlPlane(m) || got[0].State != ProgramFails || !strings.Contains(cause.Text+" "+cause.Output, want) ||
			len(cause.Remedy) == 0 || got[1].State != ProgramUnseen {
			t.Errorf("got %+v because %+v, want %q", got, cause, want)
		}
	}
}
