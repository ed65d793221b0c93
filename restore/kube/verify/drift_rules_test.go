package verify

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/integration/kubetest"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

func testObject(text string) *unstructured.Unstructured {
	return kubetest.Parse("# YAML\n{apiVersion: v1, kind: Any, " + text + "}")[0]
}

func refOf(name string) kube.Ref {
	resource, group, _ := strings.Cut(name, ".")
	if name == claims { // that of an ephemeral volume is named after its pod
		return kube.Ref{Resource: claims, Namespace: "shop", Name: "p-a"}
	}
	return kube.Ref{Group: group, Resource: resource, Namespace: "shop", Name: "a"}
}

const (
	controlled = "ownerReferences: [{apiVersion: batch/v1, kind: CronJob, name: tick, uid: alive, controller: true}]"
	ephemeral  = "ownerReferences: [{kind: Pod, name: p, uid: alive, controller: true}]"
	claims     = "persistentvolumeclaims"
)

func TestDeclaredChanges(t *testing.T) {
	const one, owned = "spec: {replicas: 1}", "spec: {replicas: 1}, metadata: {" + controlled + "}"
	scaled := func(manager, more string) string {
		return "spec: {replicas: 2}, metadata: {managedFields: [{manager: " + manager +
			`, fieldsV1: {"f:spec": {"f:replicas": {}}}}], ` + more + "}"
	}
	boundTo := func(volume, more string) string {
		return "spec: {volumeName: " + volume + "}, metadata: {managedFields: [{manager: " +
			`kube-controller-manager, fieldsV1: {"f:spec": {"f:volumeName": {}}}}], ` + more + "}"
	}
	for name, c := range map[string]struct {
		kind, before, after string
		changed             bool
	}{
		"status":            {"", one, one + ", status: {replicas: 3}", false},
		"autoscaler":        {"", one, scaled("kube-controller-manager", ""), false},
		"person":            {"", one, scaled("kubectl", ""), true},
		"tool":              {"", one, scaled("argocd", ""), true},
		"its operator":      {"", owned, scaled("operator", controlled), false},
		"person, owned":     {"", owned, scaled("kubectl-edit", controlled), true},
		"removed field":     {"", one, "spec: {}", true},
		"new default":       {"", "metadata: {generation: 1}", "metadata: {generation: 1}, " + one, false},
		"new field":         {"", "metadata: {generation: 1}", "metadata: {generation: 2}, " + one, true},
		"binding":           {"pods", "spec: {}", "spec: {nodeName: b}", false},
		"other node":        {"pods", "spec: {nodeName: a}", "spec: {nodeName: b}", true},
		"taint removed":     {"nodes", "spec: {taints: [{key: node.kubernetes.io/not-ready}]}", "", false},
		"own taint removed": {"nodes", "spec: {taints: [{key: gpu}]}", "spec: {}", true},
		"cordon":            {"nodes", "spec: {}", "spec: {unschedulable: true}", true},
		"own finalizer":     {"", "metadata: {finalizers: [example.com/keep]}", "metadata: {}", true},
		"claim bound":       {claims, "spec: {}", boundTo("new", ""), false},
		"empty volume":      {claims, boundTo("old", ""), boundTo("new", ""), true},
		"operator's volume": {claims, boundTo("old", controlled), boundTo("new", controlled), true},
		"ephemeral volume":  {claims, boundTo("old", ephemeral), boundTo("new", ephemeral), false},
		"rollout restart": {
			"", "spec: {template: {}}",
			"spec: {template: {metadata: {annotations: {kubectl.kubernetes.io/restartedAt: now}}}}", false,
		},
	} {
		got := declaredChanges(refOf(cmp.Or(c.kind, "deployments.apps")), testObject(c.before), testObject(c.after))
		if len(got) > 0 != c.changed {
			t.Errorf("%s: changes %v, want any: %v", name, got, c.changed)
		}
	}
}

func TestWhyDeleted(t *testing.T) {
	const volume = "spec: {claimRef: {uid: gone}, persistentVolumeReclaimPolicy: "
	for _, c := range []struct {
		kind, object string
		lost         bool
	}{
		{"jobs.batch", "metadata: {" + controlled + "}", false},
		{"jobs.batch", "spec: {ttlSecondsAfterFinished: 0}", false},
		{"jobs.batch", "", true},
		{"pods", "status: {phase: Succeeded}", false},
		{"pods", "status: {phase: Running}", true},
		{"configmaps", "metadata: {ownerReferences: [{uid: gone}]}", false},
		{"configmaps", "metadata: {ownerReferences: [{uid: gone}, {uid: alive}]}", true},
		{claims, "metadata: {" + controlled + "}", true},
		{claims, "metadata: {" + ephemeral + "}", false},
		{"secrets", "", true},
		{"secrets", "type: bootstrap.kubernetes.io/token, data: {expiration: x}", false},
		{"persistentvolumes", volume + "Delete}", false},
		{"persistentvolumes", volume + "Retain}", true},
		{"endpoints", "metadata: {managedFields: [{manager: kube-controller-manager}]}", false},
		{"endpoints", "metadata: {managedFields: [{manager: helm}]}", true},
		{"nodes", "metadata: {managedFields: [{manager: kubelet}]}", true},
	} {
		why := whyDeleted(refOf(c.kind), testObject(c.object), func(uid string) bool { return uid == "alive" })
		if why == "" != c.lost {
			t.Errorf("%s {%s}: %q, want lost: %v", c.kind, c.object, why, c.lost)
		}
	}
}

func newSweep(t *testing.T, documents ...string) *sweep {
	t.Helper()
	backup, err := TakeInventory(t.Context(), kubetest.New(append(documents, kubetest.System,
		"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: shop, resourceVersion: '50'}",
	)...).Reader(t.Context()), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = backup.Close() })
	return &sweep{uids: map[string]bool{}, movedOn: map[kube.Ref][]string{}, DriftOptions: DriftOptions{
		Client: &api.Client{}, Backup: backup, Revision: 100,
		Restored: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		Ignore:   func(kube.Ref) bool { return false },
		Command: func(verb string, object kube.Ref, flags ...string) hint.Text {
			return hint.F("{%s %s %s}", verb, object.Words(), flags)
		},
	}}
}

func TestRevisionsTellHistories(t *testing.T) {
	const old = ", creationTimestamp: '2025-01-01T00:00:00Z'"
	for _, c := range []struct {
		kind, revision  string
		bump            int64
		foreign, inFull bool
	}{
		{"configmaps", "'50'", 1000, false, false},
		{"configmaps", "'49'", 1000, true, false},
		{"configmaps", "'101'", 1000, true, false},
		{"configmaps", "'1101'", 1000, false, true},
		{"configmaps", "'101'" + old, 0, false, true},
		{"secrets", "'101'", 1000, true, false},
		{"secrets", "'1101'" + old, 1000, false, false}, // a wrong clock
		{"secrets", "'101'" + old, 0, true, false},
		{"secrets", "'101', creationTimestamp: '2026-01-01T00:00:01Z'", 0, false, false},
	} {
		s := newSweep(t)
		s.NewRevision = s.Revision + c.bump
		inFull := s.judgeMetadata(refOf(c.kind), testObject("metadata: {resourceVersion: "+c.revision+"}"))
		if inFull != c.inFull || len(s.foreign) > 0 != c.foreign {
			t.Errorf("%+v: in full %v, foreign %v", c, inFull, s.foreign)
		}
	}
}

func TestOperatorsClaimIsComparedInFull(t *testing.T) {
	s := newSweep(t, "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: p-a, namespace: shop}")
	if !s.judgeMetadata(refOf(claims), testObject("metadata: {resourceVersion: '1101', "+controlled+"}")) {
		t.Errorf("it counts as %v", s.counts)
	}
}

func TestDeletionInProgressMovesOn(t *testing.T) {
	for deletion, want := range map[string]DriftCounts{
		"null": {Missing: 1}, "'2026-01-01T00:00:00Z'": {MovedOn: 1},
	} {
		s := newSweep(t,
			"apiVersion: v1\nkind: Namespace\nmetadata: {name: shop, deletionTimestamp: "+deletion+"}")
		if s.judgeGone(refOf("configmaps")); s.counts != want {
			t.Errorf("namespace deleted at %s: %+v", deletion, s.counts)
		}
	}
}

func TestUnservedTypeBlocksOnlyIfItWasServed(t *testing.T) {
	s := newSweep(t, "apiVersion: apiregistration.k8s.io/v1\nkind: APIService\nmetadata: {name: v1.batch}")
	s.judgeUnserved(TypeOf(refOf("jobs.batch")), &api.Discovery{})
	s.judgeUnserved(TypeOf(refOf("podsecuritypolicies.policy")), &api.Discovery{})
	if !s.findings[0].State.Blocks() || s.findings[1].State != converge.Note {
		t.Errorf("%+v", s.findings)
	}
}

func TestAccepted(t *testing.T) {
	r, resolve := refOf("configmaps"), kube.NewReader(kube.Options{}).Resolve
	_, advised, _ := strings.Cut(converge.HowToAccept(r), "--accept ")
	for word, want := range map[string]bool{
		advised: true, "all": true, "cm": true, "ns/shop": true,
		"ns": false, "cm/other/a": false, "secrets": false, "manager=helm": false,
	} {
		if a, err := ParseAccepted([]string{word}, resolve); err != nil || a.HasObject(r) != want {
			t.Errorf("%s: %+v, %v; want %v", word, a, err, want)
		}
	}
	for _, word := range []string{"cm/a", "cm/shop/", "ns/a/b", "manager=", "nothing"} {
		if _, err := ParseAccepted([]string{word}, resolve); err == nil {
			t.Errorf("%s is valid", word)
		}
	}
	a := Accepted{managers: []string{"helm"}}
	if !a.hasManagers([]string{"helm"}) || a.hasManagers(nil) || a.hasManagers([]string{"helm", "kubectl"}) {
		t.Error("a change is accepted if and only if all its managers are")
	}
}

func TestAutoscalerExplainsOnlyItsTargetAndRange(t *testing.T) {
	scaler := testObject("spec: {minReplicas: 1, maxReplicas: 3, scaleTargetRef: {kind: Any, name: a}}")
	for text, want := range map[string]bool{
		"metadata: {name: a}, spec: {replicas: 3}": true,
		"metadata: {name: a}, spec: {replicas: 0}": false,
		"metadata: {name: b}, spec: {replicas: 3}": false,
	} {
		if couldHaveScaled(scaler, testObject(text)) != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}

func TestMissingMirrorPodIsNoted(t *testing.T) {
	s := newSweep(t, "apiVersion: v1\nkind: Pod\nspec: {nodeName: m2}\nmetadata: {name: a, namespace: shop, "+
		"annotations: {kubernetes.io/config.mirror: x}, ownerReferences: [{kind: Node, name: m2, controller: true}]}")
	s.judgeGone(refOf("pods"))
	if len(s.findings) != 1 || s.findings[0].State != converge.Note ||
		!strings.HasSuffix(s.findings[0].Message, "restart the kubelet on m2") {
		t.Errorf("%+v", s.findings)
	}
}

const operated = "ownerReferences: [{apiVersion: example.com/v1, kind: DB, name: db, uid: db, controller: true}]"

// verdicts has a line for each finding: its state, its object's name and its advice.
func verdicts(s *sweep) string {
	var lines []string
	for _, f := range s.findings {
		lines = append(lines, strings.TrimSpace(fmt.Sprint(f.State, " ", f.Object.Name, " ", f.Next)))
	}
	return strings.Join(lines, "\n")
}

func TestRoutineWritesAreNotUndone(t *testing.T) {
	// set returns an object in which a manager has set one field.
	set := func(manager, parent, field, value, meta string) string {
		return fmt.Sprintf(`%[2]s: {%[3]s: %[4]s}, metadata: {managedFields: [{manager: %[1]s, `+
			`fieldsV1: {"f:%[2]s": {"f:%[3]s": {}}}}], %[5]s}`, manager, parent, field, value, meta)
	}
	cert := func(manager, value string) string { return set(manager, "data", "tls.crt", value, "") }
	password := func(manager, value, meta string) string { return set(manager, "data", "pw", value, meta) }
	taint := func(manager, key string) string { return set(manager, "spec", "taints", "[{key: "+key+"}]", "") }
	const noted, undone = "note a", "failed a apply secrets/a -n shop"
	for name, c := range map[string]struct{ kind, before, after, want string }{
		"renewed":          {"secrets", cert("helm", "a"), cert("cert-manager-certificates-issuing", "b"), noted},
		"renewed by any":   {"secrets", cert("main", "a"), cert("main", "b"), noted},
		"replaced by hand": {"secrets", cert("cert-manager", "a"), cert("kubectl-edit", "b"), undone},
		"key removed":      {"secrets", cert("cert-manager", "a"), "data: {}", undone},
		"rotated":          {"secrets", password("pg", "a", operated), password("pg", "b", operated), noted},
		"by a stranger":    {"secrets", password("pg", "a", operated), password("script", "b", operated), undone},
		"generated again":  {"secrets", password("operator", "a", operated), password("operator", "b", "uid: new, "+operated), undone},
		"owner came back":  {"secrets", password("pg", "a", operated), password("pg", "a", strings.Replace(operated, "uid: db", "uid: new", 1)), ""},
		"from git":         {"secrets", cert("helm", "a"), cert("argocd-controller", "b"), "failed a verify --accept manager=argocd-controller"},
		"scale-down":       {"nodes", "spec: {}", taint("cluster-autoscaler", "ToBeDeletedByClusterAutoscaler"), ""},
		"agent's taint":    {"nodes", "spec: {}", taint("agent", "reboot"), noted},
		"taint lifted":     {"nodes", taint("agent", "reboot"), "spec: {}", noted},
		"person's taint":   {"nodes", "spec: {}", taint("kubectl-taint", "gpu"), "failed a verify --accept nodes/a"},
	} {
		s, r, before, after := newSweep(t), refOf(c.kind), testObject(c.before), testObject(c.after)
		if c.kind == "nodes" {
			r.Namespace = ""
		}
		s.judgeComparison(r, newComparison(r, before, after, declaredChanges(r, before, after)))
		if got := verdicts(s); got != c.want {
			t.Errorf("%s: got %q, want %q: %+v", name, got, c.want, s.findings)
		}
	}
}

func TestEveryLossIsNamed(t *testing.T) {
	doc := func(kind, name, meta string) string {
		return fmt.Sprintf("---\n{apiVersion: v1, kind: %s, metadata: {name: %s, uid: %[2]s, namespace: app, %s}}\n", kind, name, meta)
	}
	const (
		namespace = "---\n{apiVersion: v1, kind: Namespace, metadata: {name: app, uid: app, deletionTimestamp: '2026-01-01T00:00:00Z'}}\n"
		db        = "---\n{apiVersion: example.com/v1, kind: DB, metadata: {name: db, uid: db, namespace: app}}\n"
		web       = "---\n{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web, uid: web, namespace: app}}\n"
		ofWeb     = "ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web, uid: web, controller: true}]"
		awaited   = "waiting p kubectl --kubeconfig '' describe -n app -- DB.example.com/db"
		lostAgain = "failed app history namespaces/app"
	)
	pod, secret := doc("Pod", "p", operated), doc("Secret", "s", "")
	for name, c := range map[string]struct{ backup, live, want string }{
		"Kubernetes' pod":   {web + doc("Pod", "p", ofWeb), web, ""},
		"never recreated":   {web + doc("Service", "s", ofWeb), web, "failed s apply services/s -n app"},
		"operator's Secret": {db + doc("Secret", "s", operated), db, "failed s apply secrets/s -n app"},
		"operator's pod":    {db + pod, db, awaited},
		"successor":         {db + pod, db + doc("Pod", "q", operated), "note p"},
		"owner came back":   {db + pod, strings.Replace(db, "uid: db", "uid: new", 1), awaited},
		"with its owner":    {db + pod, "", "failed db apply dbs.example.com/db -n app"},
		"its own owner":     {doc("Secret", "s", "ownerReferences: [{uid: s}]"), "", "failed s apply secrets/s -n app"},
		"deleted again":     {namespace + secret, "", lostAgain},
		"about to be":       {namespace + secret, namespace + secret, lostAgain},
		"stuck and empty":   {namespace, namespace, "note app history namespaces/app"},
		"back, but empty":   {namespace + secret, strings.Replace(namespace, "deletionT", "creationT", 1), "failed s apply secrets/s -n app"},
	} {
		s, live := newSweep(t, c.backup), map[kube.Ref]bool{}
		each := func(documents string, f func(*kube.Object)) {
			r := kubetest.New(kubetest.System, documents).Reader(t.Context())
			for o := range r.Objects(t.Context(), kube.Query{}) {
				f(o)
			}
		}
		each(c.live, func(o *kube.Object) {
			meta, _ := o.Meta()
			s.judgeMetadata(o.Ref, meta)
			live[o.Ref] = true
		})
		each(c.backup, func(o *kube.Object) {
			if !live[o.Ref] {
				s.gone = append(s.gone, o.Ref)
			}
		})
		if s.judgeAllGone(); verdicts(s) != c.want {
			t.Errorf("%s: got %q, want %q", name, verdicts(s), c.want)
		}
	}
}
