package converge

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

// controlledBy returns an object with a controller such as "apps/v1 Deployment web".
func controlledBy(owner string) *unstructured.Unstructured {
	w := strings.Fields(owner)
	return kubetest.Parse(fmt.Sprintf("{apiVersion: v1, kind: Any, metadata: {ownerReferences: "+
		"[{apiVersion: %s, kind: %s, name: %s, controller: true}]}}", w[0], w[1], w[2]))[0]
}

func TestFateOf(t *testing.T) {
	for _, c := range []struct {
		owner, child string
		want         Fate
	}{
		{"apps/v1 Deployment a", "replicasets.apps", Recreated},
		{"extensions/v1beta1 ReplicaSet a", "pods", Recreated},
		{"apps/v1 Deployment a", "pods", Declared},
		{"apps/v1 StatefulSet a", "persistentvolumeclaims", Declared},
		{"v1 Pod a", "persistentvolumeclaims", Recreated},
		{"v1 Pod driver", "persistentvolumeclaims", Declared},
		{"v1 Service a", "endpointslices.discovery.k8s.io", Declared}, // without Kubernetes' label
		{"networking.k8s.io/v1 Ingress a", "certificates.cert-manager.io", Declared},
		{"gateway.networking.k8s.io/v1 Gateway a", "services", Operated},
		{"example.com/v1 StatefulSet a", "pods", Operated},
		{"example.com/v1 Widget a", "secrets", OperatorData},
		{"example.com/v1 Widget a", "secrets.example.com", Operated},
	} {
		resource, group, _ := strings.Cut(c.child, ".")
		if got := FateOf(kube.Ref{Group: group, Resource: resource, Name: "a-1"}, controlledBy(c.owner)); got != c.want {
			t.Errorf("%s of %s: fate %d, want %d", c.child, c.owner, got, c.want)
		}
	}
}

func TestFinished(t *testing.T) {
	const ready = `conditions: [{type: Ready, status: "True"}]`
	for fields, want := range map[string]bool{
		`status: {conditions: [{type: Succeeded, status: "False"}]}`: true,
		`status: {conditions: [{type: Succeeded, status: Unknown}]}`: false,
		"status: {phase: Completed}":                                 true,
		"status: {phase: Failed}":                                    false,
		"status: {phase: Failed, finishedAt: then}":                  true,
		"status: {phase: Completed}, spec: {schedule: daily}":        false,
		"status: {phase: Succeeded, " + ready + "}":                  false,
		"status: 7": false,
	} {
		u := kubetest.Parse("{apiVersion: example.com/v1, kind: Run, " + fields + "}")[0]
		if Finished(u) != want || Spent(u) != want {
			t.Errorf("%s: want %t", fields, want)
		}
	}
}

func TestSuccessors(t *testing.T) {
	dependent := func(kind, name, owner string) Dependent {
		return NewDependent(kube.Ref{Group: "x.io", Resource: kind, Name: name}, kind, controlledBy("x.io/v1 "+owner))
	}
	got := map[string]string{}
	for old, now := range Successors([]Dependent{
		dependent("Set", "s1", "Pool a"), dependent("Machine", "m1", "Set s1"), dependent("Machine", "m2", "Set s1"),
		dependent("Set", "t1", "Pool b"), dependent("Loop", "l1", "Loop l1"),
	}, []Dependent{
		dependent("Set", "s2", "Pool a"), dependent("Machine", "m3", "Set s2"), dependent("Disk", "d", "Pool b"),
	}) {
		got[old.Name] = now.Name
	}
	if fmt.Sprint(got) != "map[m1:m3 s1:s2]" {
		t.Errorf("got %v", got)
	}
}
