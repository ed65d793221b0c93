package probe

import (
	"testing"
	"time"
)

func TestADifferenceLastsUntilItIsMended(t *testing.T) {
	at := time.Unix(1e9, 0)
	found := &Comparison{
		Cluster: HexID(7), At: at, Revision: 50,
		Sums: map[string]uint32{HexID(1): 9, HexID(2): 5, HexID(3): 5},
	}
	all := []uint64{1, 2, 3}
	for name, c := range map[string]struct {
		cluster        uint64
		members, equal []uint64
		kept           bool
		revision       int64
		later          time.Duration
		lasts          bool
	}{
		"nothing is new":              {7, all, nil, true, 0, time.Hour, true},
		"the odd member is replaced":  {7, []uint64{2, 3, 4}, nil, true, 0, time.Hour, false},
		"another member is replaced":  {7, []uint64{1, 3, 4}, nil, true, 0, time.Hour, true},
		"the cluster is restored":     {8, all, nil, true, 0, time.Hour, false},
		"only the others are equal":   {7, all, []uint64{2, 3}, false, 60, time.Hour, true},
		"both sides are equal":        {7, all, []uint64{1, 3}, false, 60, time.Hour, false},
		"they were equal before":      {7, all, all, false, 60, -time.Hour, true},
		"an older revision is equal":  {7, all, all, true, 40, time.Hour, true},
		"a later compaction is equal": {7, all, all, true, 60, time.Hour, false},
	} {
		v := &View{Kept: c.kept, HashedAt: at.Add(c.later)}
		var members []Member
		for _, id := range c.members {
			members = append(members, Member{ID: id, Name: HexID(id)})
		}
		for _, id := range c.members {
			v.Answers = append(v.Answers, Answer{ClusterID: c.cluster, MemberID: id, Members: members})
		}
		for _, id := range c.equal {
			v.ByID(id).Hash = &Hash{Revision: c.revision, Sum: 1}
		}
		if got := found.In(v, v).Differs(); got != c.lasts {
			t.Errorf("%s: differs is %v", name, got)
		}
	}
}
