package pod

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestInitialClusterKeepsNames: made-up names once reached the store, where `recover --gone` looked them up.
func TestInitialClusterKeepsNames(t *testing.T) {
	got := initialCluster([]*pb.Member{
		{ID: 1, Name: "a", PeerURLs: []string{"u1"}},
		{ID: 2, Name: "a", PeerURLs: []string{"u2"}},
		{ID: 3, PeerURLs: []string{"u3"}},
		{ID: 4, PeerURLs: []string{"u4", "u5"}},
	}, 4, "own")
	want := "a=u1,member-0000000000000002=u2,member-0000000000000003=u3,own=u4,own=u5"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
