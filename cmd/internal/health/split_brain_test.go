package health

import (
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/probe"
)

// restoredByHand has three of five members restored by etcdutl, with the first n as their initial cluster.
// The other two run on, without a quorum.
func restoredByHand(n int, oldRevision int64) *probe.View {
	v := well(5)
	members := slices.Clone(v.Answers[0].Members[:n])
	for i := 3; i < n; i++ {
		members[i].ClientURLs = nil // they have never published any
	}
	old := slices.Clone(v.Answers[0].Members)
	for i := range old {
		old[i].ID += 0x10
	}
	for i := range v.Answers {
		a := &v.Answers[i]
		if i < 3 {
			a.Members, a.Index, a.Applied, a.After.Index, a.After.Applied = members, 20, 20, 20, 20
			continue
		}
		a.ClusterID, a.MemberID, a.Named, a.Members = 0xd, old[i].ID, old[i].ID, old
		a.Quorum, a.Leader, a.Revision, a.After, a.Hash = false, 0, oldRevision, probe.Again{}, nil
	}
	return v
}

func TestOldMembersAfterRestoreByHand(t *testing.T) {
	onOld := restoredByHand(5, 950)
	onOld.Answers[3].Endpoint = "https://127.0.0.1:2379"
	for name, c := range map[string]struct {
		view *probe.View
		want []finding
	}{
		"listed, with later writes": {restoredByHand(5, 950), []finding{
			{Critical, "cluster-differs", "m4", "belongs to the old cluster, and has later writes", "--to survivor.db"},
			{Critical, "cluster-differs", "m4", "revision 950", "steward member remove m4"},
			{Critical, "cluster-differs", "m5", "the old cluster", "steward member remove m5"},
		}},
		"listed, and overtaken": {restoredByHand(5, 880), []finding{
			{Critical, "cluster-differs", "m4", "the old cluster, and may have later writes", "steward member re"},
		}},
		"seen from an old one": {onOld, []finding{
			{Critical, "cluster-differs", "m4", "the old cluster", "steward member re"},
		}},
		"the first was removed": {restoredByHand(4, 950), []finding{
			{Warning, SplitBrain, "", "on m5", "steward member replace m4; join them"},
		}},
		"not listed": {restoredByHand(3, 950), []finding{
			{Warning, SplitBrain, "", "has later writes", "steward member add m4 https://10.0.0.4:2380 --set-aside"},
			{Critical, "cluster-differs", "m5", "the old cluster", "steward member add m5"},
		}},
	} {
		in := Input{Now: now, View: c.view, Backup: backedUp()}
		got := Judge(in)
		accepted(t, name, in)
		for _, w := range c.want {
			if !has(got, w) {
				t.Errorf("%s: got %s\nwant %+v", name, list(got), w)
			}
		}
		for _, wrong := range []string{"start etcd", "health --endpoints", "client URL", "advertise"} {
			if strings.Contains(list(got), wrong) {
				t.Errorf("%s: %q in %s", name, wrong, list(got))
			}
		}
	}
}
