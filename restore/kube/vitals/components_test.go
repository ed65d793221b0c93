package vitals

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"etcd-steward/restore/kube/converge"
)

func TestPulse(t *testing.T) {
	type reading struct{ second, renewed int }
	for _, tc := range []struct {
		name     string
		revision int
		readings []reading
		want     converge.State
	}{
		{"seen once", bump + 1, []reading{{0, 1}}, converge.Waiting},
		{"moves", bump + 1, []reading{{0, 1}, {2, 2}, {3, 2}}, converge.OK},
		{"holder's clock steps back", bump + 1, []reading{{0, 2}, {2, 1}}, converge.OK},
		{"moves below the bump", bump, []reading{{0, 1}, {2, 2}}, converge.Waiting},
		{"moved a while ago", bump + 1, []reading{{0, 1}, {2, 2}, {13, 2}}, converge.Waiting},
		{"moved long ago", bump + 1, []reading{{0, 1}, {2, 2}, {60, 2}}, converge.Failed},
		{"moved at some time", bump + 1, []reading{{0, 1}, {300, 2}}, converge.Waiting},
		{"slow rounds", bump + 1, []reading{{0, 1}, {60, 2}, {120, 3}}, converge.OK},
		{"predecessor's lease", 1, []reading{{0, 1}, {19, 1}}, converge.Waiting},
	} {
		c, ref := restored(nil, nil), leaseRef("a", "b")
		for _, r := range tc.readings {
			c.now = c.started.Add(time.Duration(r.second) * time.Second)
			c.observeLease(ref, lease(tc.revision, r.renewed))
		}
		if got, _ := c.judgePulse(c.leases[ref]); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestWithoutLeaderElection(t *testing.T) {
	c, ref := restored(nil, nil), leaseRef("kube-system", "kube-scheduler")
	expect := func(when string, canary, want converge.State) {
		if f := c.judgeLeader(converge.Scheduler, canary); f.State != want {
			t.Errorf("%s: got %+v, want %s", when, f, want)
		}
	}
	expect("no lease and no canary", "", converge.NotChecked)
	expect("canary unanswered", converge.Waiting, converge.Waiting)
	expect("canary answered", converge.OK, converge.OK)
	c.backup.add(&item{ref: ref})
	expect("lease removed by the restore", "", converge.Waiting)
	c.observeLease(ref, lease(bump+1, 1))
	expect("died after the canary", converge.OK, converge.Waiting)
}

func TestDuplicateNodes(t *testing.T) {
	a, b, third := node("a", "True", "i-1"), node("b", "True", "i-1"), node("c", "True", "i-1")
	for _, s := range []scene{
		{"renamed", list{a}, list{a, b}, "a", "a failed kubelet"},
		{"both alive", list{a}, list{a, b}, "", ""},
		{"ran side by side", list{a, b}, list{a, b}, "a", ""},
		{"clones", list{a}, list{a, b, third}, "a", ""},
	} {
		c := restored(s.backup, s.live)
		elapse(c, s.dead)
		if got := brief(c.judgeDuplicates()); got != s.want {
			t.Errorf("%s: got %q", s.name, got)
		}
	}
}

func TestVersionSkew(t *testing.T) {
	for kubelet, want := range map[string]string{
		"v1.35.9+k3s1": "", "v1.33.0-eks-1": "", "v1.36.0": "newer", "v1.32.9": "older", "fake": "",
	} {
		got, known := versionSkew(kubelet, list{"v1.36.3", "v1.35.0"})
		if !strings.Contains(got, want) || (got == "") != (want == "") || known == (kubelet == "fake") {
			t.Errorf("%s: got %q, %t", kubelet, got, known)
		}
	}
}

func TestKubeletDisagrees(t *testing.T) {
	type pods = map[string]string
	c := restored(nil, list{pod("p", "", "n1", ready)})
	for i, step := range []struct {
		running pods
		err     error
		want    string
		orphans int
	}{
		{pods{"orphan": "x", "new": "x"}, nil, "n1 waiting kubelet", 2},
		{nil, io.EOF, "n1 waiting kubelet", 2},
		{pods{"orphan": "x", "newer": "x"}, nil, "n1 failed kubelet", 1},
		{pods{}, nil, "n1 failed kubelet", 0},
		{pods{"p": "x", "newest": "x"}, nil, "", 0},
	} {
		c.now = c.now.Add(time.Minute)
		c.observeKubelet("n1", c.podsByNode()["n1"], step.running, step.err)
		var row Node
		got := brief(c.judgeKubelet(c.sortedNodes()[0], &row))
		if got != step.want || row.Orphans != step.orphans ||
			row.RestartKubelet != strings.Contains(got, "failed") {
			t.Errorf("step %d: got %q, %+v", i, got, row)
		}
	}
}

func TestKubeletIsAskedAgain(t *testing.T) {
	for failures, want := range []converge.State{
		converge.Waiting, converge.Waiting, converge.Waiting, converge.Note,
	} {
		c := restored(nil, nil)
		elapse(c, "")
		clear(c.kubelets)
		for range failures {
			c.observeKubelet("n1", nil, nil, io.EOF)
		}
		if f := c.summarizeKubelets()[0]; f.State != want {
			t.Errorf("after %d failures: got %+v", failures, f)
		}
		c.observeKubelet("n1", nil, map[string]string{"orphan": "x"}, nil)
		if got := brief(c.judge(nil, nil).Findings); got != "n1 waiting kubelet" {
			t.Errorf("an orphan after %d failures: got %q", failures, got)
		}
	}
}

func TestBackupDoesNotExcuseAllNodes(t *testing.T) {
	down := list{node("n1", "Unknown", "")}
	c := restored(down, down)
	elapse(c, "n1")
	if got := converge.Blocking(c.judge(nil, nil).Findings); len(got) != 1 || got[0].Check != checkHeartbeat {
		t.Errorf("got %+v", got)
	}
}

func TestFirewalledKubeletsAreNotAllAsked(t *testing.T) {
	var nodes list
	for i := range 5000 {
		nodes = append(nodes, node(fmt.Sprint("n", i), "True", ""))
	}
	c := restored(nil, nodes)
	elapse(c, "")
	clear(c.kubelets)
	if len(converge.Blocking(c.judge(nil, nil).Findings)) != 1 {
		t.Error("kubelets that have not been asked must block")
	}
	for i := range parallelKubelets {
		c.observeKubelet(fmt.Sprint("n", i), nil, nil, io.EOF)
	}
	if f := c.summarizeKubelets()[0]; f.State != converge.Note || !strings.Contains(f.Message, "5,000 nodes") {
		t.Errorf("got %+v", f)
	}
}

func FuzzKubeletPods(f *testing.F) {
	f.Add([]byte(`{"kind":"PodList","items":[null,{},{"metadata":{"uid":"u"}}]}`))
	f.Add([]byte(`{"kind":"Status"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if pods, err := parseKubeletPods(body); (pods == nil) != (err != nil) {
			t.Errorf("got %v, %v", pods, err)
		}
	})
}

func TestWebhooks(t *testing.T) {
	const byService, byURL = "clientConfig: {service: {name: s}}", "clientConfig: {url: 'https://a'}"
	service := func(ready string) list {
		return list{object("v1 Service", "s", "", ""), `apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: s, labels: {kubernetes.io/service-name: s}}
endpoints: [{addresses: [10.0.0.1], conditions: {ready: ` + ready + `}}]`}
	}
	for _, tc := range []struct {
		hook     string
		others   list
		onMaster bool
		want     converge.State
	}{
		{byService, service("true"), false, converge.OK},
		{byService, service("false"), false, converge.Waiting},
		{byService, nil, false, converge.Failed},
		{byService + ", failurePolicy: Ignore", nil, false, converge.Note},
		{byURL, nil, true, converge.Failed},
		{byURL, nil, false, converge.NotChecked},
	} {
		all := append(tc.others, object("admissionregistration.k8s.io/v1 MutatingWebhookConfiguration",
			"w", "",
			"webhooks: [{rules: [{}], "+tc.hook+"}]"))
		got := restored(all, all).judgeWebhooks(func(webhook) error { return io.EOF }, tc.onMaster)
		if len(got) != 1 || got[0].State != tc.want {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

func TestWebhookWithOutdatedBundle(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	dial := func(bundle []byte) error {
		authority := base64.StdEncoding.EncodeToString(bundle)
		return dialWebhook(t.Context(), webhook{url: server.URL, authority: authority})
	}
	own := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := dial(own); err != nil {
		t.Error(err)
	}
	if dial([]byte("another")) == nil {
		t.Error("a certificate of another authority is accepted")
	}
}
