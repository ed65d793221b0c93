package reconcile

import (
	"testing"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// TestControlPlaneProblems: what follows from workers that are cut off is not waited for.
func TestControlPlaneProblems(t *testing.T) {
	for _, c := range []struct {
		component converge.Component
		resource  string
		counts    bool
	}{
		{converge.APIServer, "", true},
		{converge.ControllerManager, "", true},
		{converge.Scheduler, "leases", true},
		{converge.Kubelet, "", false},
		{converge.Kubelet, "nodes", false},
		{converge.ControllerManager, "daemonsets", false},
		{converge.APIServer, "configmaps", false},
	} {
		f := converge.Finding{State: converge.Failed, Component: c.component}
		f.Object = kube.Ref{Resource: c.resource}
		if got := controlPlaneProblems([]converge.Finding{f}); (len(got) > 0) != c.counts {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestControlPlaneErrorHasSubjects(t *testing.T) {
	err := controlPlaneError([]converge.Finding{
		{Component: converge.APIServer, Node: "10.0.0.1:6443", Message: "does not answer"},
		{Component: converge.Scheduler, Object: kube.Ref{Resource: "leases", Name: "a"}, Message: "is old"},
		{Component: converge.APIServer, Message: "the endpoints are empty"},
	})
	const want = "api-server 10.0.0.1:6443: does not answer; scheduler leases/a: is old; " +
		"api-server: the endpoints are empty"
	if err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}
