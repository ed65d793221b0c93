package kubedrill

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/vitals"
)

const canaryControllers = incidentsHome + "replicationcontrollers"

func canarySet(r *rig, kubeconfig string) *vitals.CanarySet {
	client, err := api.Connect(api.Options{Kubeconfig: kubeconfig})
	must(r.t, err)
	return vitals.NewCanarySet(client, "")
}

// canaryAwait checks until a finding matches. Unless that is what it waits for, no canary may pass.
func canaryAwait(r *rig, s *vitals.CanarySet, want sight) {
	r.t.Helper()
	controlplane.Eventually(r.t, fmt.Sprint(want), func() error {
		got := s.Check(r.t.Context(), &api.Discovery{})
		if want.state != converge.OK && got[0].State == converge.OK {
			r.t.Fatalf("false green: %v", got)
		}
		if !slices.ContainsFunc(got, want.matches) {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
}

func incidentsCanaries(t *testing.T, r *rig) {
	// Answered leftovers have every name but the first, which belongs to a user's object.
	const marked = "steward-canary: killed"
	labels := map[string]string{"copied-label": marked}
	for _, name := range vitals.CanaryNames() {
		labels[name] = marked
	}
	labels["steward-canary-0"] = ""
	for name, label := range labels {
		r.Create(t, canaryControllers, fmt.Sprintf(`metadata: {name: %s, labels: {%s}}
spec: {replicas: 0, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: c}]}}}`,
			name, label))
		r.AwaitField(t, canaryControllers+"/"+name, "status.observedGeneration", 1)
	}
	r.ControllerManager.Kill()
	first, second := canarySet(r, r.Kubeconfig), canarySet(r, r.Kubeconfig)
	unanswered := sight{vitals.CheckCanaryController, blocking, converge.ControllerManager, "has not observed"}
	canaryAwait(r, first, unanswered)
	canaryAwait(r, second, unanswered)

	// The second run takes the canary of the first for a leftover. The first one recovers from that.
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	must(t, second.Close(interrupted))
	var left []string
	for _, o := range r.List(t, canaryControllers) {
		left = append(left, o.GetName())
	}
	if want := []string{"copied-label", "guarded", "steward-canary-0"}; !slices.Equal(left, want) {
		t.Errorf("left %v, want %v", left, want)
	}
	canaryAwait(r, first, unanswered)
	r.ControllerManager.Start(t)
	canaryAwait(r, first, sight{vitals.CheckCanaryNamespace, converge.OK, "", ""})
	must(t, first.Close(t.Context()))

	canaryAwait(r, canarySet(r, r.ServiceAccountKubeconfig(t, "default", "default")),
		sight{vitals.CheckCanaryController, converge.NotChecked, "", "create replicationcontrollers"})

	const quota = incidentsHome + "resourcequotas"
	r.Create(t, quota, "{metadata: {name: none}, spec: {hard: {replicationcontrollers: 0}}}")
	controlplane.Eventually(t, "a quota is a note", func() error {
		// An unavailable API keeps these runs from creating namespaces.
		s := canarySet(r, r.Kubeconfig)
		got := s.Check(t.Context(), &api.Discovery{Stale: []string{"metrics.k8s.io/v1beta1"}})
		must(t, s.Close(t.Context()))
		if got[0].State != converge.Note || got[1].State != converge.Note {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
}
