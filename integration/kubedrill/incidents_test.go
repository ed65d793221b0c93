package kubedrill

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/restore/kube/converge"
)

var (
	//go:embed testdata/incidents-resting.yaml
	incidentsResting string
	//go:embed testdata/incidents-faults.yaml
	incidentsFaults string
)

const (
	incidentsHome = "/api/v1/namespaces/default/"
	incidentsCSRs = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
	// The drill removes this configuration, which the backup has.
	incidentsAccept = "--accept=validatingwebhookconfigurations.admissionregistration.k8s.io/guard"
)

// TestIncidents: each incident is seen and attributed, its next command works, and the verdict turns green.
func TestIncidents(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{})
	r.Patch(t, "/api/v1/nodes/node-1", "spec: {unschedulable: true}")
	r.Apply(t, incidentsResting)
	r.AwaitField(t, incidentsHome+"replicationcontrollers/guarded", "status.readyReplicas", 1)
	r.AwaitField(t, incidentsHome+"pods/never-fitted", "status.conditions.PodScheduled.status", "False")
	r.Await(t, incidentsHome+"secrets/token", func(o *controlplane.Object) bool {
		return controlplane.Field(o, "data.token") != ""
	})
	guard, master := incidentsWebhook(r), repotest.NewHost(t, "master-0")
	key, err := os.ReadFile(r.ServiceAccountKey)
	must(t, err)
	storeKitWithFile(r, master, "--service-account-key-file", string(key))
	r.restore(r.mark(), restoreOptions{})

	_ = r.run("no false alarm", incidentsNone) &&
		r.run("seen and fixed", incidentsFixed) &&
		r.run("key changed", func(t *testing.T, r *rig) { incidentsAccountKey(t, r, master) }) &&
		r.run("webhook gone", func(t *testing.T, r *rig) { incidentsWebhookGone(t, r, guard) }) &&
		r.run("canaries", incidentsCanaries)
}

func incidentsNone(t *testing.T, r *rig) {
	watchVerify(r, "--pod-canary=pause").green(
		sight{"converged", converge.Note, converge.Scheduler, "never-fitted"},
		sight{"canary-pod", converge.OK, "", "node-0"},
		sight{"canary-namespace", converge.OK, "", ""},
		sight{"service-account-token", converge.OK, "", ""},
		sight{"webhook", converge.OK, "", ""},
		sight{"node-heartbeat", converge.OK, "", "2 nodes"},
		sight{"kubelet-pods", converge.Note, "", "cannot be ruled out on 2 nodes"},
	)
	if left := r.List(t, incidentsHome+"pods?labelSelector=steward-canary"); len(left) > 0 {
		t.Errorf("canary pods are left: %v", left)
	}
}

// incidentsType waits for a finding, types its next command, and returns the output.
func incidentsType(r *rig, w *verifyWatch, s sight) string {
	r.t.Helper()
	w.await(s)
	f := w.seen[slices.IndexFunc(w.seen, s.matches)]
	r.t.Log(describeFinding(f))
	words, err := exec.Command("sh", "-c", `printf '%s\n' `+f.Next.String()).Output()
	must(r.t, err)
	args := strings.Split(strings.TrimSpace(string(words)), "\n")
	if args[0] != "kubectl" {
		r.t.Fatalf("the next command is %q", f.Next)
	}
	return r.Kubectl(r.t, args[1:]...)
}

func incidentsFixed(t *testing.T, r *rig) {
	var restarted atomic.Bool
	incidentsKubelet(r, "node-0", "10250", &restarted).StartTLS()
	incidentsKubelet(r, "node-1", "10255", &restarted).Start()
	r.Apply(t, incidentsFaults)
	r.Patch(t, "/api/v1/nodes/old-name/status",
		`status: {nodeInfo: {systemUUID: uuid-node-0}, conditions: [{type: Ready, status: "True"}]}`)
	r.AwaitField(t, "/apis/apiregistration.k8s.io/v1/apiservices/v1.gone.example.com",
		"status.conditions.Available.reason", "ServiceNotFound")
	incidentsRequestCertificate(r)
	w := watchVerify(r, "--wait=10m")
	shows := func(s sight, want string) {
		t.Helper()
		if out := incidentsType(r, w, s); !strings.Contains(out, want) {
			t.Errorf("the next command of %+v does not show %q:\n%s", s, want, out)
		}
	}
	w.await(sight{"node-heartbeat", blocking, converge.Kubelet, "old-name"})
	shows(sight{"api-service", blocking, converge.Controller, "ServiceNotFound"}, "deleted")
	r.Delete(t, "/api/v1/namespaces/stuck")
	shows(sight{"webhook", converge.Failed, converge.Webhook, "never-hit.example.com"}, "deleted")
	shows(sight{"volume", converge.Failed, converge.Storage, "attached to node scrapped"}, "deleted")
	shows(sight{"volume", converge.Failed, converge.Storage, "its data is on node scrapped"}, "scrapped")
	r.Delete(t, "/api/v1/persistentvolumes/local")
	shows(sight{"converged", converge.Failed, converge.Scheduler, "FailedScheduling: 0/"}, "disk=fast")
	r.Patch(t, "/apis/apps/v1/namespaces/default/deployments/picky",
		"spec: {template: {spec: {nodeSelector: }}}")
	shows(sight{"converged", blocking, converge.Controller, "orders"}, "NoQuorum")
	r.Patch(t, "/apis/example.com/v1/namespaces/default/databases/orders",
		`status: {conditions: [{type: Ready, status: "True"}]}`)

	shows(sight{"csr-pending", blocking, converge.Kubelet, "system:node:node-0"}, "approved")
	certificate, err := os.ReadFile(r.CA.File) // the plane has no signer
	must(t, err)
	r.Patch(t, incidentsCSRs+"/serving/status",
		"status: {certificate: "+base64.StdEncoding.EncodeToString(certificate)+"}")

	for _, node := range r.Kubelets.Nodes {
		w.await(sight{"kubelet-pods", blocking, converge.Kubelet, "runs shop/forgotten-on-" + node})
	}
	restarted.Store(true)
	shows(sight{"namespace-stuck", blocking, converge.Controller, "custom-columns"}, "example.com/hold")
	r.Patch(t, "/api/v1/namespaces/stuck/configmaps/held", "metadata: {finalizers: }")
	shows(sight{"node-duplicate", converge.Failed, converge.Kubelet, "registered again as node-0"}, "old-name")
	w.green(sight{"kubelet-pods", converge.OK, "", ""})
}

// incidentsKubelet serves a kubelet's /pods: those of the API, a static one, and an orphan until the restart.
func incidentsKubelet(r *rig, node, port string, restarted *atomic.Bool) *httptest.Server {
	listener, err := net.Listen("tcp", net.JoinHostPort(r.Kubelets.IP(node), port))
	must(r.t, err)
	pod := func(name, source string) json.RawMessage {
		return fmt.Appendf(nil, `{"metadata": {"namespace": "shop", "name": %q, "uid": %[1]q,
			"annotations": {"kubernetes.io/config.source": %q}}}`, name, source)
	}
	handler := func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Authorization") != "" {
			r.t.Errorf("%s got credentials", node)
		}
		list, err := r.Do(req.Context(), http.MethodGet, "/api/v1/pods?fieldSelector=spec.nodeName="+node, "")
		if err != nil || req.URL.Path != "/pods" {
			http.NotFound(w, req)
			return
		}
		items, _ := list.Object["items"].([]any)
		if !restarted.Load() {
			items = append(items, pod("forgotten-on-"+node, "api"))
		}
		list.Object["items"] = append(items, pod("static", "file"))
		json.NewEncoder(w).Encode(list.Object)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(handler)}}
	r.t.Cleanup(server.Close)
	return server
}

func incidentsRequestCertificate(r *rig) {
	const user = "system:node:node-0"
	_, key, err := ed25519.GenerateKey(nil)
	must(r.t, err)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject:  pkix.Name{CommonName: user, Organization: []string{"system:nodes"}},
		DNSNames: []string{"node-0"},
	}, key)
	must(r.t, err)
	file := r.t.TempDir() + "/request.yaml"
	must(r.t, os.WriteFile(file, fmt.Appendf(nil, `apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: serving}
spec: {signerName: kubernetes.io/kubelet-serving, usages: [digital signature, server auth], request: %s}
`, incidentsPEM("CERTIFICATE REQUEST", der)), 0o600))
	r.Kubectl(r.t, "create", "--validate=false", "-f", file, "--as", user, "--as-group", "system:nodes")
}

func incidentsPEM(kind string, der []byte) string {
	return base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// incidentsWebhook registers a webhook by URL for the pods of "guarded". No request reaches it while it runs.
func incidentsWebhook(r *rig) *httptest.Server {
	server := httptest.NewTLSServer(nil)
	r.t.Cleanup(server.Close)
	r.Apply(r.t, fmt.Sprintf(`apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: guard}
webhooks:
  - name: guard.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {url: %q, caBundle: %s}
    objectSelector: {matchLabels: {app: guarded}}
    rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
`, server.URL, incidentsPEM("CERTIFICATE", server.Certificate().Raw)))
	return server
}

// Drill (o).
func incidentsWebhookGone(t *testing.T, r *rig, guard *httptest.Server) {
	guard.Close()
	w := watchVerify(r, incidentsAccept)
	w.await(sight{"webhook", converge.Failed, converge.Webhook, "guard.example.com"})
	r.Delete(t, incidentsHome+"pods?labelSelector=app=guarded")
	incidentsType(r, w, sight{"converged", converge.Failed, converge.Webhook, "guarded"})
	w.green()
}

// Drill (n).
func incidentsAccountKey(t *testing.T, r *rig, master repotest.Host) {
	restart := func() {
		r.KillControllers()
		r.KillAPIServers()
		r.StartAPIServers(t)
		r.StartControllers(t)
	}
	undo := r.ReplaceServiceAccountKey(t)
	restart()
	w := watchVerify(r, "--trust", master.Pin().String())
	rejected := sight{"service-account-token", converge.Failed, converge.EncryptionKey, "secrets/token"}
	w.await(rejected, sight{"service-account-key", converge.Failed, converge.EncryptionKey, "/openid/v1/jwks"})
	f := w.seen[slices.IndexFunc(w.seen, rejected.matches)]
	t.Log(describeFinding(f), r.mustSteward(strings.Fields(f.Next.String())[1:]...))
	undo()
	restart()
	w.green(sight{"service-account-token", converge.OK, "", ""},
		sight{"service-account-key", converge.OK, "", ""})
	if strings.Contains(fmt.Sprint(w.seen, &w.stderr), "eyJhbGci") {
		t.Error("a token was printed")
	}
}
