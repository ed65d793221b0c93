package daemon

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
)

// Large members that never compact give no hash that could end the finding.
func TestDifferenceOfSnapshotsEndsWithoutHashes(t *testing.T) {
	ids := []uint64{1, 2, 3}
	stored := &probe.Comparison{
		Cluster: probe.HexID(7), At: time.Now(), Revision: 5,
		Sums: map[string]uint32{probe.HexID(1): 9, probe.HexID(2): 4, probe.HexID(3): 4},
	}
	w := &watcher{
		state: newHealthState(), here: func(string) bool { return true },
		certificates: func() []health.Certificate { return nil },
		snapshots:    func() *probe.Comparison { return stored },
		survey: func(context.Context, probe.Options) (*probe.View, error) {
			v := &probe.View{At: time.Now(), Hashed: true, Kept: true}
			var members []probe.Member
			for _, id := range ids {
				members = append(members, probe.Member{ID: id, Name: probe.HexID(id)})
			}
			for _, id := range ids {
				v.Answers = append(v.Answers,
					probe.Answer{ClusterID: 7, MemberID: id, Leader: 2, Quorum: true, Members: members})
			}
			return v, nil
		},
	}
	expect := func(when string, differs bool) {
		t.Helper()
		for range 5 {
			w.surveyOnce(t.Context(), slog.New(slog.DiscardHandler))
		}
		found := ofKind(w.state.findings(), health.Divergence)
		if (len(found) > 0) != differs || w.state.hashed.equal == differs {
			t.Errorf("%s: findings %v, comparison %+v", when, found, w.state.hashed)
		}
	}
	expect("after the backup", true)
	ids[0] = 4
	expect("after the replacement", false)
}
