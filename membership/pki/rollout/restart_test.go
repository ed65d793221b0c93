package rollout

import (
	"fmt"
	"testing"
	"time"

	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// TestJudgeTurn lets m2 ask for its restart.
func TestJudgeTurn(t *testing.T) {
	leaderless := func(all []probe.Answer) {
		for i := range all {
			all[i].Leader, all[i].Quorum = 0, false
		}
	}
	for name, c := range map[string]struct {
		size    uint64
		allowed bool
		spoil   func([]probe.Answer)
	}{
		"healthy": {3, true, func([]probe.Answer) {}},
		"corrupt": {3, false, func(a []probe.Answer) { a[2].Alarms = []probe.Alarm{{Member: 3, Kind: "CORRUPT"}} }},
		"behind": {3, false, func(a []probe.Answer) {
			a[0].Index, a[0].Applied = membership.MaxBehind, membership.MaxBehind
		}},

		"three without a leader": {3, false, leaderless},
		"two without a leader":   {2, true, leaderless},
	} {
		v, members := &probe.View{At: time.Now()}, make([]probe.Member, c.size)
		for i := range c.size {
			urls := []string{fmt.Sprintf("http://10.0.0.%d:2379", i+1)}
			members[i] = probe.Member{ID: i + 1, Name: fmt.Sprint("m", i+1), PeerURLs: urls, ClientURLs: urls}
			v.Answers = append(v.Answers, probe.Answer{
				Endpoint: urls[0], ClusterID: 7, MemberID: i + 1, Version: "3.6.16", Leader: 1, Term: 2,
				Quorum: true, Members: members,
			})
		}
		c.spoil(v.Answers)
		j := &job{Part: &Part{basis: &Basis{}}, here: &machine{}}
		j.here.member.ID = 2
		if _, err := j.judgeTurn(membership.Read(v)); (err == nil) != c.allowed {
			t.Errorf("%s: %v", name, err)
		}
	}
}
