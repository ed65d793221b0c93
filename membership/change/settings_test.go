package change

import (
	"testing"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/membership"
)

// TestSettings: what a configuration must say to join, and what it keeps.
func TestSettings(t *testing.T) {
	b := membership.Basis{Members: []membership.Spec{{
		ID: 1, Name: "m1", PeerURLs: []string{"https://10.0.0.1:2380"},
		ClientURLs: []string{"https://10.0.0.1:2379"},
	}}}
	n := membership.Newcomer{Name: "m4", PeerURL: "https://10.0.0.4:2380"}
	const initial = "m1=https://10.0.0.1:2380,m4=https://10.0.0.4:2380"
	fresh, err := settingsFor(n, initial, b, nil)
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"name": "m4", "initial-cluster": initial, "initial-cluster-state": "existing",
		"initial-advertise-peer-urls": n.PeerURL, "listen-peer-urls": n.PeerURL,
		"advertise-client-urls": "https://10.0.0.4:2379",
		"listen-client-urls":    "https://10.0.0.4:2379,https://127.0.0.1:2379",
	} {
		if fresh[flag] != want {
			t.Errorf("%s is %q, want %q", flag, fresh[flag], want)
		}
	}
	e := &host.Workload{Settings: conf.Settings{
		"listen-peer-urls":      {Value: "https://0.0.0.0:2380"},
		"listen-client-urls":    {Value: "https://0.0.0.0:4001"},
		"advertise-client-urls": {Value: "https://10.0.0.4:4001"},
		"force-new-cluster":     {Value: "true"},
	}}
	kept, err := settingsFor(n, initial, b, e)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := kept["listen-peer-urls"]; ok || kept["advertise-client-urls"] != "https://10.0.0.4:4001" ||
		kept["listen-client-urls"] != "" {
		t.Errorf("what served already was changed: %v", kept)
	}
	if v, ok := kept["force-new-cluster"]; !ok || v != "" {
		t.Errorf("force-new-cluster stays: %v", kept)
	}
	six, err := settingsFor(membership.Newcomer{Name: "m6", PeerURL: "https://[fd00::6]:2380"}, initial, b,
		nil)
	if err != nil || six["advertise-client-urls"] != "https://[fd00::6]:2379" ||
		six["listen-peer-urls"] != "https://[fd00::6]:2380" {
		t.Errorf("IPv6: %v, %v", six, err)
	}
	members := []membership.Spec{
		{ID: 1, Name: "m1", PeerURLs: []string{"u1", "u2"}},
		{ID: 2, PeerURLs: []string{"u3"}},
		{ID: 4, PeerURLs: []string{"u4"}},
	}
	if got, want := initialCluster(members, 4, "m4"),
		"m1=u1,m1=u2,unstarted-0000000000000002=u3,m4=u4"; got != want {
		t.Errorf("initial cluster %s, want %s", got, want)
	}
}
