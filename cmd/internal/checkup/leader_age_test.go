package checkup

import (
	"testing"
	"time"

	"etcd-steward/cmd/internal/status"
	"etcd-steward/internal/probe"
)

// TestLeaderAgeOfOtherCluster: the term of the main etcd must not pass for an election in the one for events.
func TestLeaderAgeOfOtherCluster(t *testing.T) {
	now := time.Now()
	known := &status.Cluster{View: &status.View{At: now.Add(-time.Minute), ClusterID: "00000000000000aa", Term: 2}}
	for cluster, want := range map[uint64]time.Duration{0xaa: time.Minute, 0xbb: 0} {
		var a probe.Answer
		a.ClusterID, a.MemberID, a.Leader, a.Term = cluster, 1, 1, 3
		got := LeaderAge(known, &probe.View{Answers: []probe.Answer{a}}, now)
		if got != want {
			t.Errorf("cluster %x: got %v, want %v", cluster, got, want)
		}
	}
}
