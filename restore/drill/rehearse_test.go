package drill

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/kubetest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/kube/rehearse"
)

const (
	secretKey = "aescbc:one"
	widgets   = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[1]ss.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: %[1]ss, kind: %[1]s}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
  - {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
---
{apiVersion: example.com/v1, kind: %[1]s, metadata: {name: a, namespace: default}}
`
	conversion = `spec: {conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1],
  clientConfig: {url: "https://127.0.0.1:%s"}}}}`
	outside = `{apiVersion: v1, kind: Secret, metadata: {name: s, namespace: default}, stringData: {a: b}}
---
{apiVersion: v1, kind: Service, metadata: {name: inside, namespace: default}, spec: {ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: out, namespace: default},
  spec: {type: ExternalName, externalName: localhost}}
---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.metrics.example.com},
  spec: {group: metrics.example.com, version: v1, groupPriorityMinimum: 9, versionPriority: 9,
    insecureSkipTLSVerify: true, service: {name: out, namespace: default, port: %[1]s}}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: all},
  webhooks: [{name: all.example.com, sideEffects: None, admissionReviewVersions: [v1], failurePolicy: Fail,
    clientConfig: {url: "https://127.0.0.1:%[1]s"},
    rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*"]}]}]}
`
)

// production is a control plane whose API server is gone. Its webhooks and its aggregated API still listen.
type production struct {
	*controlplane.Plane
	calls atomic.Int64
}

func newProduction(t *testing.T) *production {
	p := &production{Plane: controlplane.Start(t, controlplane.Options{
		APIOnly: true, Prefix: "/other", Encryption: kubetest.EncryptionConfig(secretKey),
	})}
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	_, port, _ := net.SplitHostPort(l.Addr().String())
	for _, kind := range []string{"plain", "mixed"} {
		p.Apply(t, strings.ReplaceAll(fmt.Sprintf(widgets, kind), "kind: "+kind, "kind: X"+kind))
		p.Patch(t, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"+kind+"s.example.com",
			fmt.Sprintf(conversion, port))
	}
	p.Apply(t, fmt.Sprintf(outside, port))
	p.APIServers[0].Kill()
	must(p.KV.Put(t.Context(), p.Key("example.com/mixeds/default/b"),
		`{"apiVersion":"example.com/v2","kind":"Xmixed","metadata":{"name":"b","namespace":"default"}}`))
	l.Close() // with the connections of the old server
	l = must(net.Listen("tcp", l.Addr().String()))
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			p.calls.Add(1)
			c.Close()
		}
	}()
	return p
}

// drill takes a backup and rehearses it. It returns the notes too.
func (p *production) drill(t *testing.T, program string, keys rehearse.Keys) (res Result, notes string) {
	t.Helper()
	ctx := t.Context()
	r := must(repotest.TrustingAnybody(repo.Open(ctx, repotest.StoreOf(t), "main")))
	must(backup.Create(ctx, backup.CreateOptions{
		Repo: r, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: p.Etcd.Endpoints()}}, Host: "m1",
		Unencrypted: true, Spool: snapshot.SpoolOptions{Dir: t.TempDir()},
	}))
	res, err := Run(ctx, Options{
		Repo: r, Scratch: t.TempDir(), Host: "h", Etcd: []string{must(os.Executable()), "serve"},
		Note: t.Logf,
		API: func(ctx context.Context, e Etcd, report *coord.Drill) error {
			got, err := rehearse.Run(ctx, rehearse.Options{
				Program: program, Dir: e.Dir, EtcdURL: e.URL, KV: e.KV, Revision: e.Revision, Keys: keys,
				Note: func(format string, a ...any) {
					if notes += fmt.Sprintf(format, a...) + "\n"; strings.HasPrefix(format, "skipped") {
						p.wantStrangersRefused(t, e.Dir)
					}
				},
			})
			report.Objects, report.Skipped, report.NoAPI = got.Objects, got.Skipped, got.NotRehearsed
			return err
		},
	})
	if err != nil {
		t.Fatal(err, notes)
	}
	t.Logf("%+v\n%s", res, notes)
	return res, notes
}

// wantStrangersRefused asks the running server for secrets, without a token and with production's.
func (p *production) wantStrangersRefused(t *testing.T, dir string) {
	find := func(pattern, file string) string {
		return string(regexp.MustCompile(pattern).FindSubmatch(must(os.ReadFile(file)))[1])
	}
	url := find(`server: "(.*?)"`, filepath.Join(dir, "kubeconfig"))
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	for _, token := range []string{"", find(`token"?: *"?(\w+)`, p.Kubeconfig)} {
		req := must(http.NewRequest("GET", url+"/api/v1/secrets", nil))
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		resp := must(client.Do(req))
		if resp.Body.Close(); resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("token %q: %s", token, resp.Status)
		}
	}
}

// TestRehearse reads a real cluster's backup through a real API server, which refuses strangers and calls
// nothing of production's.
func TestRehearse(t *testing.T) {
	lab.System(t)
	lab.SkipShort(t)
	p, program, keys := newProduction(t), lab.KubeTool(t, "kube-apiserver"), kubetest.Keys(secretKey)
	res, notes := p.drill(t, program, keys)
	if !res.OK || res.NoAPI != "" || res.Objects < 100 || res.Skipped != 2 ||
		!strings.Contains(notes, "mixeds.example.com: they need a conversion webhook") {
		t.Error("want all objects served, except the 2 that need a conversion")
	}
	if n := p.calls.Load(); n > 0 {
		t.Errorf("production was called %d times", n)
	}
	for _, c := range []struct {
		program, want string
		keys          rehearse.Keys
	}{
		{"/bin/false", "does not start, even without data", keys},
		{program, `secrets are encrypted with aescbc key "one"`, kubetest.Keys("aescbc:other")},
	} {
		if res, _ := p.drill(t, c.program, c.keys); !res.OK || !strings.Contains(res.NoAPI, c.want) {
			t.Errorf("want API not rehearsed: %s", c.want)
		}
	}
	if !lab.Soaking() {
		return
	}
	must(p.KV.Put(t.Context(), p.Key("deployments/default/private-name"), "k8s\x00garbage"))
	if res, _ := p.drill(t, program, keys); res.OK || !strings.HasSuffix(res.Problem, "deployments.apps") {
		t.Error("want a failure for an object that cannot be decoded")
	}
}
