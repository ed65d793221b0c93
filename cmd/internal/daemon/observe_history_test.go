package daemon

import (
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
)

// TestNewClusterIDReadsStore: only the store shows that steward's own restore has changed the ID. Until it
// is read, the finding cluster-changed is critical.
func TestNewClusterIDReadsStore(t *testing.T) {
	c := &cluster{state: newState().cluster("main"), health: newHealthState()}
	now := time.Now()
	readStore := func(at time.Time) { c.state.storeAnswered(holding{backup: health.Backup{Read: at}}) }
	survey := func(id uint64, at time.Time) {
		v := wellView(at)
		for i := range v.Answers {
			v.Answers[i].ClusterID = id
		}
		c.health.recordSurvey(v, nil, nil)
	}
	readStore(now.Add(-4 * time.Second))
	survey(7, now.Add(-3*time.Second))
	if c.historyInDoubt() {
		t.Error("the first survey makes the daemon read the store again")
	}
	survey(8, now.Add(-2*time.Second))
	if !c.historyInDoubt() {
		t.Error("a new cluster ID does not make the daemon read the store")
	}
	readStore(now.Add(-time.Second))
	survey(8, now)
	if c.historyInDoubt() {
		t.Error("the daemon reads the store twice for one new ID")
	}
}
