package cluster

import (
	"testing"

	"etcd-steward/restore"
)

// TestUnfenced: a late master and a member outside the plan can be a quorum of the old cluster together.
func TestUnfenced(t *testing.T) {
	members := func(names ...string) (all []Member) {
		for _, name := range names {
			all = append(all, Member{Name: name, PeerURLs: []string{"https://" + name + ":2380"}})
		}
		return all
	}
	b := Basis{Old: members("m1", "m2", "m3"), Members: members("m1", "m2", "m4")}
	for late, want := range map[string]bool{"m2": true, "m4": false} {
		if names := b.Unfenced([]string{late}); b.CouldReturn(names) != want {
			t.Errorf("without %s, %q are not fenced; want a quorum: %v", late, names, want)
		}
	}
}

// TestEstimate: a drill gives the estimates of a plan only if that has no trial of its own.
func TestEstimate(t *testing.T) {
	b := Basis{Expected: &restore.Trial{RebuildSeconds: 40}}
	if got := estimate(Rebuild, b); got != 41 {
		t.Errorf("by the drill: %d s", got)
	}
	b.Trial = &restore.Trial{RebuildSeconds: 9}
	if got := estimate(Rebuild, b); got != 10 {
		t.Errorf("by the trial: %d s", got)
	}
}
