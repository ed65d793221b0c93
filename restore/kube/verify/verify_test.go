package verify

import (
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube/finding"
	"etcd-steward/restore/kube/verify/drift"
)

func TestChooseRecord(t *testing.T) {
	records := []repo.Successor{
		{ClusterID: 2, From: "B", Revision: 20, Restored: time.Unix(2, 0)},
		{ClusterID: 1, From: "A", Revision: 10, Restored: time.Unix(1, 0)},
		{ClusterID: 3, Restored: time.Unix(3, 0)},
	}
	for name, c := range map[string]struct {
		running, want object.ClusterID
		revision      int64
	}{
		"the running one, not a later rehearsal": {1, 1, 20},
		"the newest":                             {0, 2, 0},
		"that of the named point":                {0, 1, 10},
		"adopted":                                {3, 0, 10},
	} {
		var got object.ClusterID
		if s := ChooseRecord(records, c.running, Restore{Revision: c.revision}.IsPointOf); s != nil {
			got = s.ClusterID
		}
		if got != c.want {
			t.Errorf("%s: cluster %s, want %s", name, got, c.want)
		}
	}
}

func TestWaitEndsOnlyIfNothingCanChange(t *testing.T) {
	lost := finding.Finding{Check: drift.CheckMissing, State: finding.Failed}
	dead := finding.Finding{Check: "scheduler-lease", State: finding.Failed}
	for i, c := range []struct {
		all  []finding.Finding
		want bool
	}{
		{[]finding.Finding{lost, {State: finding.NotChecked}, {State: finding.OK}}, true},
		{[]finding.Finding{lost, {State: finding.Waiting}}, false},
		{[]finding.Finding{lost, dead}, false},
		{[]finding.Finding{dead, {Check: CheckRestore, State: finding.Failed}}, true},
	} {
		if isSettled(c.all) != c.want {
			t.Errorf("case %d: want %v", i, c.want)
		}
	}
}
