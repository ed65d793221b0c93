package prepare

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

// parseObject returns an object of a kind such as "batch/v1 Job", with fields in YAML's flow style.
func parseObject(kind, fields string) *apiObject {
	version, kind, _ := strings.Cut(kind, " ")
	return kubetest.Parse(fmt.Sprintf("{apiVersion: %s, kind: %s, %s}", version, kind, fields))[0]
}

// parseOptional is parseObject, but returns nil without fields.
func parseOptional(kind, fields string) *apiObject {
	if fields == "" {
		return nil
	}
	return parseObject(kind, fields)
}

func refOf(typeName, namespace, name string) kube.Ref {
	resource, group, _ := strings.Cut(typeName, ".")
	return kube.Ref{Group: group, Resource: resource, Namespace: namespace, Name: name}
}

func TestOrder(t *testing.T) {
	const rbac = ".rbac.authorization.k8s.io"
	want := []kube.Ref{
		refOf("customresourcedefinitions.apiextensions.k8s.io", "", "z"), refOf("namespaces", "", "shop"),
		refOf("clusterroles"+rbac, "", "z"), refOf("clusterrolebindings"+rbac, "", "z"),
		refOf("limitranges", "shop", "z"), refOf("serviceaccounts", "shop", "z"),
		refOf("roles"+rbac, "shop", "z"), refOf("rolebindings"+rbac, "shop", "z"),
		refOf("secrets", "shop", "z"), refOf("configmaps", "shop", "z"), refOf("persistentvolumes", "", "z"),
		refOf("persistentvolumeclaims", "shop", "z"), refOf("services", "shop", "z"),
		refOf("networkpolicies.networking.k8s.io", "shop", "z"), refOf("secrets.example.com", "shop", "z"),
		refOf("pods", "shop", "z"), refOf("deployments.apps", "shop", "z"), refOf("jobs.batch", "shop", "z"),
		refOf("horizontalpodautoscalers.autoscaling", "shop", "z"),
		refOf("validatingwebhookconfigurations.admissionregistration.k8s.io", "", "z"),
		refOf("resourcequotas", "shop", "a"),
	}
	for i := range want[1:] {
		if a, b := want[i], want[i+1]; Stage(a) >= Stage(b) || Compare(a, b) >= 0 {
			t.Errorf("%s is not written before %s", a, b)
		}
	}
}

func TestOmitRef(t *testing.T) {
	for arg, omitted := range map[string]bool{
		"events/e": true, "nodes/n": true, "ipaddresses.networking.k8s.io/10.96.0.1": true,
		"certificatesigningrequests.certificates.k8s.io/c": true, "configmaps/kube-root-ca.crt": true,
		"configmaps/settings": false, "secrets/kube-root-ca.crt": false, "nodes.longhorn.io/n": false,
	} {
		typeName, name, _ := strings.Cut(arg, "/")
		if reason := OmitRef(refOf(typeName, "", name)); (reason != "") != omitted {
			t.Errorf("%s: reason %q", arg, reason)
		}
	}
}

func TestOmit(t *testing.T) {
	owner := func(version, kind string, controller bool) string {
		return fmt.Sprintf(
			"metadata: {name: o-a, ownerReferences: [{apiVersion: %s, kind: %s, name: o, controller: %t}]}",
			version, kind, controller)
	}
	const finished = "finished; comes back only if you name it"
	const condition = "status: {conditions: [{type: %s, status: %q}]}"
	for _, c := range []struct {
		kind, fields, reason string
		ifNamed              bool
	}{
		{"v1 Pod", owner("apps/v1", "ReplicaSet", true), "controlled by ReplicaSet o", true},
		{"v1 Pod", owner("v1", "Node", true), "controlled by Node o", true},
		{"v1 Secret", owner("example.com/v1", "Widget", true), "", false},
		{"v1 Service", owner("apps/v1", "Deployment", true), "", false},
		{"v1 Service", owner("example.com/v1", "Widget", true), "controlled by Widget o", true},
		{"v1 Secret", owner("example.com/v1", "Widget", false), "", false},
		{"v1 PersistentVolumeClaim", owner("apps/v1", "StatefulSet", true), "", false},
		{"v1 PersistentVolumeClaim", owner("v1", "Pod", true), "controlled by Pod o", true},
		{"v1 Namespace", owner("example.com/v1", "Tenant", true), "", false},
		{"batch/v1 Job", fmt.Sprintf(condition, "Complete", "True"), finished, true},
		{"batch/v1 Job", fmt.Sprintf(condition, "Failed", "True"), finished, true},
		{"batch/v1 Job", fmt.Sprintf(condition, "SuccessCriteriaMet", "True"), finished, true},
		{"batch/v1 Job", fmt.Sprintf(condition, "Complete", "False"), "", false},
		{"batch/v1 Job", fmt.Sprintf(condition, "Suspended", "True"), "", false},
		{"example.com/v1 Job", fmt.Sprintf(condition, "Complete", "True"), finished, true},
		{"v1 Pod", "status: {phase: Succeeded}", finished, true},
		{"v1 Pod", "status: {phase: Running}", "", false},
		{
			"v1 Endpoints", "metadata: {managedFields: [{manager: kube-controller-manager}]}",
			Maintained, false,
		},
		{"v1 Endpoints", "metadata: {managedFields: [{manager: kubectl}]}", "", false},
		{"v1 ConfigMap", "metadata: {managedFields: [{manager: kube-apiserver}]}", Maintained, false},
	} {
		reason, ifNamed := Omit(parseObject(c.kind, c.fields))
		if reason != c.reason || ifNamed != c.ifNamed {
			t.Errorf("%s {%s}: got %q, %t", c.kind, c.fields, reason, ifNamed)
		}
	}
}

func TestIsDue(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	const today, yesterday = `"2026-03-02T03:00:00Z"`, `"2026-03-01T03:00:00Z"`
	for _, c := range []struct {
		spec, last string
		due        bool
	}{
		{`schedule: "0 3 * * *"`, today, false},
		{`schedule: "0 3 * * *"`, yesterday, true},
		{`schedule: "0 3 * * *"`, "null", true}, // since its creation
		{`schedule: "0 3 1 7 *"`, "null", false},
		{`schedule: "0 3 * * *", suspend: true`, yesterday, false},
		{`schedule: "9 12 * * *"`, today, true},
		{`schedule: "11 12 * * *"`, today, false},
		{`schedule: "0 13 * * *"`, today, false},
		{`schedule: "0 13 * * *", timeZone: Europe/Berlin`, today, true},
		{`schedule: "@hourly"`, today, true},
		{`schedule: "0 3 * * *", timeZone: ../../etc/passwd`, today, true},
		{`schedule: "TZ=UTC"`, today, true},
		{`schedule: 7`, today, true},
	} {
		u := parseObject("batch/v1 CronJob", fmt.Sprintf(
			"metadata: {creationTimestamp: %s}, spec: {%s}, status: {lastScheduleTime: %s}",
			yesterday, c.spec, c.last))
		if got := IsDue(u, now); got != c.due {
			t.Errorf("%s, last run %s: due is %t", c.spec, c.last, got)
		}
		if Suspend(u); IsDue(u, now) {
			t.Errorf("%s: due although suspended", c.spec)
		}
	}
}

func TestServedVersion(t *testing.T) {
	const (
		later   = "{name: v3, served: true}, {name: v2, served: true, storage: true}"
		webhook = ", conversion: {strategy: Webhook}"
	)
	for _, c := range []struct{ versions, more, want string }{
		{later + ", {name: v1, served: true}", "", "v1"},
		{later + ", {name: v1, served: true}", webhook, "v1"},
		{later + ", {name: v1, served: false}", "", "v2"},
		{later, "", "v2"},
		{later, webhook, ""},
		{"{name: v1, storage: true}, {name: v3, served: true}", "", "v3"},
		{"{name: v1, storage: true}", "", ""},
	} {
		crd := parseObject("apiextensions.k8s.io/v1 CustomResourceDefinition",
			"spec: {versions: ["+c.versions+"]"+c.more+"}")
		if got := ServedVersion(crd, "v1"); got != c.want {
			t.Errorf("%s%s: got %q, want %q", c.versions, c.more, got, c.want)
		}
	}
}

func TestHasPlainStatus(t *testing.T) {
	crd := parseObject("apiextensions.k8s.io/v1 CustomResourceDefinition",
		"spec: {versions: [{name: v1}, {name: v2, subresources: {status: {}}}]}")
	if !HasPlainStatus(crd, "v1") || HasPlainStatus(crd, "v2") {
		t.Error("only v1 has a plain status")
	}
}

func TestHoldersOfDataAreNotReplaceable(t *testing.T) {
	if slices.ContainsFunc([]string{
		"namespaces", "persistentvolumes", "persistentvolumeclaims", "statefulsets.apps",
		"customresourcedefinitions.apiextensions.k8s.io", "secrets.example.com",
	}, func(name string) bool { return IsReplaceable(refOf(name, "", "a")) }) {
		t.Error("the deletion of an object that holds data would be advised")
	}
}
