package control

import (
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

func TestHintsQuoteManifests(t *testing.T) {
	w := &host.Workload{Kind: host.StaticPod, Manifest: "/my pods/etcd.yaml", Parked: "/my $(touch ran)"}
	if got, want := ReleaseByHand(w).String(), "mv '/my $(touch ran)' '/my pods/etcd.yaml'"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	got := fail.AdviceOf(w.RefuseCopies([]string{"/my pods/$(touch ran)", "/my pods/b"})).String()
	if want := "mv '/my pods/$(touch ran)' '/my pods/b' /root/,"; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}
