package pruning

import (
	"testing"
	"time"

	"etcd-steward/backup/repo/retention"
)

// TestKeptIsNotOverdue: kept backups are no sign that nothing prunes.
func TestKeptIsNotOverdue(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	all := m.backUpDaily(first, 1, 5)
	m.wantLapse(20*day, "3 backups")
	for _, b := range all[:3] {
		k := retention.Keep{ID: b.ID, At: time.Now(), Until: time.Now().Add(90 * day)}
		m.must(retention.PutKeep(t.Context(), m.repo.Documents(), k))
	}
	m.wantLapse(20*day, "")
}
