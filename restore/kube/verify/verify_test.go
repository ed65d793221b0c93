package verify

import (
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/kube/converge"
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
	lost := converge.Finding{Check: CheckMissing, State: converge.Failed}
	dead := converge.Finding{Check: "scheduler-lease", State: converge.Failed}
	for i, c := range []struct {
		all  []converge.Finding
		want bool
	}{
		{[]converge.Finding{lost, {State: converge.NotChecked}, {State: converge.OK}}, true},
		{[]converge.Finding{lost, {State: converge.Waiting}}, false},
		{[]converge.Finding{lost, dead}, false},
		{[]converge.Finding{dead, {Check: CheckRestore, State: converge.Failed}}, true},
	} {
		if isSettled(c.all) != c.want {
			t.Errorf("case %d: want %v", i, c.want)
		}
	}
}
