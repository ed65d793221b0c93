package membership

import (
	"testing"

	"etcd-steward/internal/probe"
)

// TestModel: who answers and follows the agreed leader is up, and the oldest server's rules hold.
func TestModel(t *testing.T) {
	members := []probe.Member{{ID: 1, Name: "m1"}, {ID: 2, Name: "m2"}, {ID: 3, Name: "m3"}, {ID: 4, Name: "m4"}}
	says := func(id, leader uint64, version string) probe.Answer {
		return probe.Answer{
			MemberID: id, ClusterID: 7, Version: version,
			Leader: leader, Quorum: leader != 0, Members: members,
		}
	}
	v := &probe.View{Answers: []probe.Answer{says(1, 1, "3.6.4"), says(2, 1, "3.5.29"), says(3, 0, "3.6.4")}}
	c, up := modelOf(v), ""
	for _, m := range c.Members {
		if m.Up {
			up += m.Name
		}
	}
	if up != "m1m2" || !c.Rules.AddNeedsAll || c.State().Voters != 4 || c.State().Tolerates() != -1 {
		t.Errorf("got %+v", c)
	}
	if c.State() != v.Votes() {
		t.Errorf("the model counts %+v, and the survey %+v", c.State(), v.Votes())
	}
	if c := modelOf(&probe.View{}); !c.Rules.AddNeedsAll || !c.Rules.UpdatePromotes || len(c.Members) != 0 {
		t.Errorf("of nobody: %+v", c)
	}
}
