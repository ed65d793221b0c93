package prepare

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
)

func wantObject(t *testing.T, got, want *apiObject) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestClean(t *testing.T) {
	const (
		role    = "rbac.authorization.k8s.io/v1 ClusterRole"
		token   = "type: kubernetes.io/service-account-token, "
		account = "kubernetes.io/service-account.name: app"
		uids    = "labels: {a: b, controller-uid: u, batch.kubernetes.io/controller-uid: u}"
		manual  = "spec: {manualSelector: true, selector: {a: b}, template: {metadata: {" + uids + "}}}"
		owns    = "metadata: {managedFields: [{fieldsV1: %s}]}, spec: {nodeName: a}"
	)
	for _, c := range []struct{ kind, stored, want string }{
		{
			"v1 ConfigMap", `metadata: {name: a, namespace: b, labels: {c: d}, uid: u, resourceVersion: "7",
			generation: 2, creationTimestamp: t, deletionTimestamp: t, deletionGracePeriodSeconds: 0,
			managedFields: [{}], ownerReferences: [{name: o}], finalizers: [orphan, a.io/b, foregroundDeletion]},
			data: {uid: kept}, status: {a: b}`,
			"metadata: {name: a, namespace: b, labels: {c: d}, finalizers: [a.io/b]}, data: {uid: kept}",
		},
		{
			"v1 Secret", token + "data: {token: dA==, ca.crt: dA==, own: dA==}, metadata: {annotations: {" +
				account + ", kubernetes.io/service-account.uid: u}}",
			token + "data: {own: dA==}, metadata: {annotations: {" + account + "}}",
		},
		{"v1 Secret", "type: Opaque, data: {token: dA==}", "type: Opaque, data: {token: dA==}"},
		{
			"v1 PersistentVolumeClaim", `spec: {volumeName: v}, metadata: {annotations: {a: b,
			pv.kubernetes.io/bind-completed: "yes", pv.kubernetes.io/bound-by-controller: "yes"}}`,
			"spec: {volumeName: v}, metadata: {annotations: {a: b}}",
		},
		{
			"batch/v1 Job",
			"metadata: {" + uids + "}, spec: {selector: {}, template: {metadata: {" + uids + "}}}",
			"metadata: {labels: {a: b}}, spec: {template: {metadata: {labels: {a: b}}}}",
		},
		{"batch/v1 Job", manual, manual},
		{"example.com/v1 Job", "spec: {selector: {a: b}}", "spec: {selector: {a: b}}"},
		{"v1 Pod", "spec: {nodeName: a, ephemeralContainers: [{}]}", "spec: {}"},
		{"v1 Pod", fmt.Sprintf(owns, `{"f:spec": {"f:nodeName": {}}}`), "spec: {nodeName: a}"},
		{"v1 Pod", fmt.Sprintf(owns, `{"f:metadata": {"f:labels": {"f:nodeName": {}}}}`), "spec: {}"},
		{role, "aggregationRule: {}, rules: [{}]", "aggregationRule: {}"},
		{role, "rules: [{}]", "rules: [{}]"},
	} {
		stored := parseObject(c.kind, c.stored)
		wantObject(t, Clean(stored), parseObject(c.kind, c.want))
		wantObject(t, stored, parseObject(c.kind, c.stored))
	}
}

func TestOverKeepsWhatTheClusterAssigned(t *testing.T) {
	const identity = `uid: u, resourceVersion: "7", finalizers: [new], ownerReferences: [{name: o}]`
	want := parseObject("v1 Pod", "metadata: {labels: {a: old}, finalizers: [old]}, spec: {}")
	live := parseObject("v1 Pod",
		"metadata: {labels: {b: new}, "+identity+"}, spec: {nodeName: a}, status: {phase: Running}")
	wantObject(t, Over(want, live), parseObject("v1 Pod",
		"metadata: {labels: {a: old}, "+identity+"}, spec: {nodeName: a}, status: {phase: Running}"))
}

func TestManagers(t *testing.T) {
	entry := func(manager, subresource, field string) string {
		return fmt.Sprintf(`{manager: %s, operation: Apply, subresource: %q, fieldsV1: {"f:%s": {}}}, `,
			manager, subresource, field)
	}
	steward := entry("steward", "", "a")
	for _, c := range []struct{ stored, live, want string }{
		{entry("helm", "", "a") + entry("operator", "status", "s"), steward, `helm {"f:a":{}};`},
		{entry("helm", "", "a"), steward + entry("helm", "", "b"), `helm {"f:a":{},"f:b":{}};`},
		{entry("helm", "", "a"), entry("flux", "", "b") + steward, `flux {"f:b":{}};helm {"f:a":{}};`},
		{"", steward, " ;"}, // one empty entry clears the list
	} {
		got := ""
		for _, e := range Managers(parseObject("v1 Pod", "metadata: {managedFields: ["+c.stored+"]}"),
			parseObject("v1 Pod", "metadata: {managedFields: ["+c.live+"]}"), "steward") {
			if got += e.Manager + " "; e.FieldsV1 != nil {
				got += string(e.FieldsV1.GetRawBytes())
			}
			got += ";"
		}
		if got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestRenameMovesSubjects(t *testing.T) {
	binding := func(namespace string) *apiObject {
		return parseObject("rbac.authorization.k8s.io/v1 RoleBinding", fmt.Sprintf(
			`metadata: {namespace: %s}, subjects: [{kind: ServiceAccount, name: app, namespace: %[1]s},
			{kind: User, name: "system:serviceaccount:%[1]s:app"},
			{kind: Group, name: "system:serviceaccounts:%[1]s"}, {kind: User, name: shop},
			{kind: ServiceAccount, name: app, namespace: shop-2},
			{kind: User, name: "system:serviceaccount:shop-2:app"}]`, namespace))
	}
	u := binding("shop")
	if notes := Rename(u, "shop", "copy"); notes != nil {
		t.Errorf("notes: %q", notes)
	}
	wantObject(t, u, binding("copy"))
}

func TestRenameNotes(t *testing.T) {
	const still, traffic = " still refers to namespace shop", " as the original, and may receive its traffic"
	for _, c := range []struct {
		kind, fields string
		want         []string
	}{
		{"v1 ConfigMap", "data: {a: db.shop.svc, b: shop, c: db.workshop.svc}", []string{"data.a" + still}},
		{"v1 Secret", "data: {url: ZGIuc2hvcDo1NDMy}", []string{"data.url" + still}}, // db.shop:5432
		{"example.com/v1 Widget", "spec: {namespaces: [shop, shop]}", []string{"spec.namespaces" + still}},
		{"networking.k8s.io/v1 Ingress", "spec: {}", []string{"has the same hosts" + traffic}},
		{"v1 Service", "spec: {externalIPs: [192.0.2.1]}", []string{"has the same external IP" + traffic}},
		{"v1 Service", "spec: {}", nil},
	} {
		u := parseObject(c.kind, "metadata: {namespace: shop}, "+c.fields)
		if got := Rename(u, "shop", "copy"); !slices.Equal(got, c.want) || u.GetNamespace() != "copy" {
			t.Errorf("%s {%s}: got %q in namespace %s", c.kind, c.fields, got, u.GetNamespace())
		}
	}
}

func TestPointsInto(t *testing.T) {
	for _, fields := range []string{
		"spec: {service: {namespace: shop}}", "webhooks: [{}, {clientConfig: {service: {namespace: shop}}}]",
		"spec: {conversion: {webhook: {clientConfig: {service: {namespace: shop}}}}}",
		"subjects: [{kind: ServiceAccount, namespace: shop}]",
	} {
		if u := parseObject("v1 Any", fields); !PointsInto(u, "shop") || PointsInto(u, "other") {
			t.Errorf("{%s} must point into shop, and only there", fields)
		}
	}
}

func TestMalformedObjectsDoNotPanic(*testing.T) {
	for _, kind := range []string{
		"v1 Pod", "v1 Secret", "v1 Service", "v1 PersistentVolume", "batch/v1 Job", "batch/v1 CronJob",
		"rbac.authorization.k8s.io/v1 RoleBinding",
	} {
		for _, v := range []string{"null", "7", "text", "[null, 7, {}]", "{a: [7]}"} {
			for _, shape := range []string{
				"metadata: %s, spec: %[1]s, status: %[1]s, data: %[1]s, subjects: %[1]s",
				`metadata: {labels: %s, finalizers: %[1]s, managedFields: %[1]s, ownerReferences: %[1]s},
				spec: {ports: %[1]s, clusterIPs: %[1]s, claimRef: %[1]s, template: %[1]s, versions: %[1]s}`,
			} {
				u := parseObject(kind, fmt.Sprintf(shape, v))
				Omit(u)
				Over(Clean(u), u)
				IsDue(u, time.Now())
				Managers(u, u, "steward")
				ServedVersion(u, "v1")
				SecretValues(u)
				PodSelector(u)
				FitAddresses(u, u, nil)
				_, _ = Claim{Want: u, StoredVolume: u, LiveVolume: u}.Reserve()
				Rename(u, "shop", "copy")
				Suspend(u)
			}
		}
	}
}
