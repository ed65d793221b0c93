package planner

import (
	"testing"

	"etcd-steward/backup/kit"
)

func TestOlderImage(t *testing.T) {
	const image = "registry.k8s.io/etcd:3.5.21-0"
	k := &kit.Kit{Entries: []kit.Entry{
		{Path: "/etc/notes", Data: []byte("image: etcd:3.4.1\n")},
		{Path: "/etc/kubernetes/manifests/etcd.yaml", Data: []byte("metadata: {name: etcd}\nspec:\n  containers:\n" +
			"  - command: [etcd]\n    image: " + image + "\n")},
	}}
	for madeFor, want := range map[string]string{"3.6.5": image, "3.6": image, "3.5.30": "", "3.4": "", "": ""} {
		if got := olderImage(k, madeFor); got != want {
			t.Errorf("data for %q: got %q, want %q", madeFor, got, want)
		}
	}
}
