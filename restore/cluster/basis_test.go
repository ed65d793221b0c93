package cluster

import "testing"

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
