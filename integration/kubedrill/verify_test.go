package kubedrill

import (
	"encoding/base64"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/kube/converge"
)

const (
	verifyPath    = "/api/v1/namespaces/default/"
	verifyWeb     = "/apis/apps/v1/namespaces/default/deployments/web"
	verifyScalers = "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers"
	verifyNoEtcd  = "--endpoints=http://127.0.0.1:1"
	verifyObjects = `
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {color: blue}}
---
{apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: first}}
---
apiVersion: v1
kind: Secret
metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}}
type: kubernetes.io/service-account-token
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
`
)

// verifyKeys returns an EncryptionConfiguration for secrets. The first key encrypts.
func verifyKeys(names ...string) string {
	var keys []string
	for _, name := range names {
		secret := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%32s", name))
		keys = append(keys, fmt.Sprintf("{name: %s, secret: %q}", name, secret))
	}
	return "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n" +
		"resources: [{resources: [secrets], providers: [{aescbc: {keys: [" +
		strings.Join(keys, ", ") + "]}}]}]\n"
}

func verifyAddress(r *rig, i int) string {
	return net.JoinHostPort(r.APIServers[i].IP, r.APIServers[i].Port)
}

func verifyKeyFlag(r *rig) string { return "--encryption-config=" + r.EncryptionFile }

func verifyAccountFlag(r *rig) string {
	return "--kubeconfig=" + r.ServiceAccountKubeconfig(r.t, "kube-system", "steward-verify")
}

// verifySees runs the command until it has reported the sights.
func verifySees(r *rig, args []string, want ...sight) {
	r.t.Helper()
	w := watchVerify(r, args...)
	w.await(want...)
	_ = w.interrupt()
	if w.exitCode() == 0 {
		w.fatalf("false green")
	}
}

// verifyPrints runs the command for people, and returns all that it printed.
func verifyPrints(r *rig, args []string, exit int, want ...string) string {
	r.t.Helper()
	stdout, stderr, got := r.steward(append([]string{"kube", "verify", "--wait=4m"}, args...)...)
	r.t.Logf("kube verify %s\n%s%s", args, stderr, stdout)
	if got != exit {
		r.t.Fatalf("exit code %d, want %d", got, exit)
	}
	text := strings.Join(strings.Fields(stdout+stderr), " ")
	for _, part := range want {
		if !strings.Contains(text, part) {
			r.t.Errorf("the output lacks %q", part)
		}
	}
	return text
}

// The steps share one plane, and each begins where the previous one has ended.
func TestVerify(t *testing.T) {
	lab.System(t)
	t.Parallel()
	events := lab.StartEtcd(t, lab.EtcdOptions{})
	r := newRig(t, controlplane.Options{
		APIServers: 2, Nodes: 1, Encryption: verifyKeys("old"),
		APIFlags: []string{"--etcd-servers-overrides=/events#" + events.Endpoint(0)},
	})
	r.Apply(t, verifyObjects)
	r.Kubectl(t, "apply", "-f", lab.Path("docs/rbac/read-only.yaml"))
	r.AwaitField(t, verifyWeb, "status.readyReplicas", 1)
	r.Await(t, verifyPath+"secrets/token",
		func(o *controlplane.Object) bool { return controlplane.Field(o, "data.token") != "" })
	_, err := r.KV.Put(t.Context(), r.Key("example.com/relics/default/old"),
		`{"apiVersion":"example.com/v1","kind":"Relic","metadata":{"name":"old","namespace":"default"}}`)
	must(t, err)
	_ = r.run("never restored", verifyNeverRestored) &&
		r.run("i and l: stale cache without a bump", verifyStaleCache) &&
		r.run("i: API server left running with a bump", verifyLeftRunning) &&
		r.run("m: key lost and rotated", verifyEncryption) &&
		r.run("roles", verifyRoles) &&
		r.run("changes since the restore", verifyChanges) &&
		r.run("in the middle of deletions", verifyMidDeletion) &&
		r.run("interrupted", verifyInterrupted) &&
		r.run("bad input", verifyBadInput)
}

func verifyNeverRestored(t *testing.T, r *rig) {
	point := r.mark()
	verifySees(r, nil, sight{"restore-point", converge.NotChecked, converge.Etcd, "--restored-at"})
	r.mustSteward("restore", "data-dir", "--yes", toRevision(point), "--data-dir", t.TempDir()+"/unused",
		"--name=m", "--initial-cluster=m=http://127.0.0.1:1", "--initial-advertise-peer-urls=http://127.0.0.1:1")
	watchVerify(r).red(sight{"restore-point", converge.Failed, converge.Etcd, "is not in use: cluster"})
	watchVerify(r, verifyNoEtcd).red(sight{"restore-point", converge.Failed, "", "no API server has reached"})
}

func verifyStaleCache(t *testing.T, r *rig) {
	r.AwaitField(t, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes",
		"endpoints.1.conditions.ready", true)
	point := r.mark()
	r.Create(t, verifyPath+"configmaps", "metadata: {name: phantom}")
	for i := range 100 { // keeps the caches ahead of the restored etcd
		r.Patch(t, verifyPath+"configmaps/phantom", fmt.Sprintf("data: {count: '%d'}", i))
	}
	for _, s := range r.APIServers {
		s.List(t, verifyPath+"configmaps")
	}
	ahead := r.Revision(t) + 100
	r.restore(point, restoreOptions{
		flags: []string{"--bump-revision=0", "--allow-stale-caches"}, keepAPIServers: true, etcdOnly: true,
	})
	r.StartAPIServers(t)
	stale := sight{"api-server-fresh", converge.Failed, converge.APIServer, "configmaps/phantom"}
	verifySees(r, []string{verifyNoEtcd, verifyAccountFlag(r)}, stale)

	for r.Revision(t) <= ahead { // from here on the caches follow etcd again, and keep their phantoms
		_, err := r.KV.Put(t.Context(), "/filler", "")
		must(t, err)
	}

	// The kubeconfig's server is cured. The other one is found on its own address.
	r.APIServers[0].Kill()
	r.APIServers[0].Start(t)
	r.StartControllers(t)
	verifySees(r, nil, stale, sight{"api-server-fresh", converge.OK, "", verifyAddress(r, 0)},
		sight{"api-server-restarted", converge.Failed, "", verifyAddress(r, 1)})

	// It is removed permanently. Its lease stays, and is no alarm.
	w := watchVerify(r, verifyKeyFlag(r), "--api-server", verifyAddress(r, 0))
	w.await(stale)
	r.APIServers[1].Kill()
	w.green(sight{"api-server-lease", converge.OK, "", "being renewed"},
		sight{"type-not-served", converge.Note, "", "relics.example.com"})
	verifySees(r, nil, sight{"api-server-ready", blocking, converge.APIServer, "it ran at the restore point"})
	r.APIServers = r.APIServers[:1]
}

func verifyLeftRunning(t *testing.T, r *rig) {
	earlier := r.mark()
	r.Patch(t, verifyPath+"configmaps/settings", "data: {color: green}")
	point := r.mark()
	r.Create(t, verifyPath+"configmaps", "metadata: {name: phantom}")
	bump := r.restore(point, restoreOptions{keepAPIServers: true, etcdOnly: true}) - point
	verifySees(r, nil, sight{"api-server-restarted", converge.Failed, converge.APIServer, "not restarted"},
		sight{"api-server-fresh", converge.OK, "", "with etcd"})

	// Another point is told by the record, and without it by the objects.
	watchVerify(r, toRevision(earlier)).red(sight{"restore-point", converge.Failed, "", "was restored to"})
	watchVerify(r, toRevision(earlier), "--restored-at", time.Now().Add(-time.Hour).Format(time.RFC3339),
		fmt.Sprint("--bump-revision=", bump),
	).red(sight{"object-history", converge.Failed, converge.Etcd, "configmaps/settings"})
}

func verifyEncryption(t *testing.T, r *rig) {
	server := r.APIServers[0]
	server.Kill()
	w := watchVerify(r) // it has no key, and names the missing one from the backup
	w.await(sight{"api-server-ready", converge.Waiting, converge.APIServer, "does not answer"})
	r.SetEncryption(t, verifyKeys("new"))
	server.Launch(t)
	w.await(sight{"encryption-key", converge.Failed, converge.EncryptionKey, `secrets: key "old" of aescbc`})
	verifyPrints(r, []string{"--wait=0"}, 3, "Attributed to key:", "/readyz fails:")

	server.Kill()
	r.SetEncryption(t, verifyKeys("new", "old"))
	server.Start(t)
	r.Patch(t, verifyPath+"secrets/password", "{}") // stores it with the new key
	r.Create(t, verifyScalers, "metadata: {name: web}\nspec: {minReplicas: 2, maxReplicas: 2, "+
		"scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}")
	r.StartControllers(t)
	w.red(sight{"encryption-key", converge.OK, "", ""},
		sight{"object-changed", converge.NotChecked, converge.EncryptionKey, "secrets/password"})
}

func verifyRoles(t *testing.T, r *rig) {
	args := []string{verifyKeyFlag(r), verifyAccountFlag(r)}
	w := watchVerify(r, args...)
	w.red(sight{"object-moved-on", "", "", "secrets/password"})
	var left []string
	for _, f := range converge.Blocking(w.result.Findings) {
		left = append(left, f.Check+" "+string(f.State))
	}
	slices.Sort(left)
	if !slices.Equal(left, []string{
		"canary-controller not-checked", "canary-namespace not-checked", "service-account-token not-checked",
	}) {
		w.fatalf("read-only: %v", left)
	}
	r.Kubectl(t, "apply", "-f", lab.Path("docs/rbac/verify.yaml"))
	r.AwaitField(t, verifyWeb, "spec.replicas", 2) // the autoscaler has moved on
	r.Kubectl(t, "rollout", "restart", "deployment/web")
	verifyPrints(r, args, 0, "Reconciled:", "steward-verify: created since the restore by kubectl")
	verifyNoCanary(r)
}

func verifyChanges(t *testing.T, r *rig) {
	r.Kubectl(t, "set", "image", "deployment/web", "web=other")
	r.Patch(t, verifyPath+"secrets/password", "stringData: {password: hunter}")
	r.Delete(t, verifyPath+"configmaps/settings")
	accepted := watchVerify(r, verifyKeyFlag(r), "--accept=manager=kubectl-set,cm/default/settings,secrets")
	text := verifyPrints(r, []string{verifyKeyFlag(r)}, 3,
		"deployments.apps/web -n default: rewritten since the restore by kubectl-set", `"web" -> "other"`,
		"--accept configmaps/default/settings", "next: steward kube apply secrets/password -n default")
	if strings.Contains(text, "hunter") || strings.Contains(text, "aHVudGVy") {
		t.Error("the report shows the value of a Secret")
	}
	accepted.green(sight{"object-missing", converge.Note, "", "accepted"})
}

func verifyNoCanary(r *rig) {
	r.t.Helper()
	for _, path := range []string{"/api/v1/namespaces", "/api/v1/replicationcontrollers"} {
		for _, o := range r.List(r.t, path) {
			if strings.HasPrefix(o.GetName(), "steward-canary") && o.GetDeletionTimestamp() == nil {
				r.t.Errorf("%s/%s was left behind", path, o.GetName())
			}
		}
	}
}

func verifyInterrupted(t *testing.T, r *rig) {
	r.ControllerManager.Kill()
	w := watchVerify(r)
	w.await(sight{check: "canary-controller", state: blocking})
	must(t, w.interrupt())
	if w.exitCode() != 130 || w.result.Event == "" {
		w.fatalf("want exit code 130 and the last result")
	}
	verifyNoCanary(r)

	// A terminal shows the progress on its alternate screen, and the report after leaving it.
	cmd := exec.CommandContext(t.Context(), "script", "-qec",
		r.command("kube", "verify", "--wait=0").String(), "/dev/null")
	cmd.Env = r.environment()
	out, err := cmd.CombinedOutput()
	live, final, _ := strings.Cut(string(out), "\x1b[?1049l")
	if !strings.Contains(live, "DONE  WAITING  FAILED") || !strings.Contains(final, "controller-manager:") {
		t.Errorf("%v: %q", err, out)
	}
}

func verifyBadInput(t *testing.T, r *rig) {
	verifyPrints(r, []string{"--kubeconfig", r.ServiceAccountKubeconfig(t, "default", "default")}, 1,
		"get namespaces kube-system", "create tokenreviews.authentication.k8s.io", "hint:")
	verifyPrints(r, []string{"--kubeconfig", r.TokenKubeconfig(t, "expired")}, 1,
		"expired or invalid", "hint:")
	verifyPrints(r, []string{"--accept=cm/settings"}, 2, "want TYPE/NAMESPACE/NAME")
	verifyPrints(r, []string{"--api-server=master"}, 2, "want HOST:PORT")
	verifyPrints(r, []string{"--restored-at=-5m"}, 2, "requires the restore point")

	r.Kubectl(t, "patch", "clusterrole", "steward-read-only", "--type=json", "-p",
		`[{"op": "replace", "path": "/rules/0/apiGroups", "value": ["", "coordination.k8s.io"]}]`)
	verifySees(r, []string{verifyAccountFlag(r)},
		sight{"rights", converge.NotChecked, "", "list deployments.apps"})

	// A cluster is identified by this UID.
	_, err := r.KV.Put(t.Context(), r.Key("namespaces/kube-system"),
		`{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kube-system","uid":"other"}}`)
	must(t, err)
	verifyPrints(r, nil, 4, "belongs to another cluster")
}
