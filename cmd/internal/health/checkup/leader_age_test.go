package checkup

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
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

func TestLeaderDied(t *testing.T) {
	members := []probe.Member{{ID: 1}, {ID: 2}, {ID: 3}}
	v := &probe.View{Answers: []probe.Answer{
		{ClusterID: 9, MemberID: 2, Leader: 2, Term: 3, Quorum: true, Members: members},
		{ClusterID: 9, MemberID: 3, Leader: 2, Term: 3, Quorum: true, Members: members},
	}}
	for leaders, want := range map[string]bool{"1": true, "1 2": true, "3 2": false, "1 3": false, "7 2": false, "": false} {
		known := &status.Cluster{View: &status.View{Leaders: strings.Fields(leaders)}}
		if LeaderDied(known, v) != want {
			t.Errorf("after the leaders %q: got %t", leaders, !want)
		}
	}
}
