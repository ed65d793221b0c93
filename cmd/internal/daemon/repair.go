package daemon

import (
	"slices"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/membership"
)

// logEndLost reports whether damage or a gap lies after the newest backup. Then all that is recorded until
// the next snapshot is useless. Damage that a later snapshot did not get past is no reason for yet another
// one.
func logEndLost(b health.Backup) bool {
	return len(b.Gaps) > 0 && b.Gaps[0].Open ||
		len(b.DamagedLog) > 0 && b.DamagedLog[0].Last > b.NewestRevision &&
			b.DamagedLog[0].Found.After(b.Newest)
}

// demandRepair demands a snapshot if the store has lost or damaged segments, which no recorder notices.
func (c *cluster) demandRepair(h holding) {
	if !logEndLost(h.backup) || c.state.demands.pending() {
		return
	}
	// Any later snapshot will do, also one that another master is taking now.
	after := h.backup.Newest
	if d := h.backup.Damaged; len(d) > 0 && d[0].ID > h.backup.NewestID {
		after = object.SnapshotID(d[0].ID).Time()
	}
	c.changes.countSignal(recorder.Signal{Kind: recorder.SignalDamaged, NeedFull: true})
	c.state.demands.add(demand{
		kind: recorder.SignalDamaged, timeline: h.newest.Timeline, at: after.Add(time.Millisecond),
	})
}

// awaitsSnapshot reports whether the end of the change log cannot be restored until the next snapshot.
func (c *clusterState) awaitsSnapshot() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changes != nil && c.changes.isBroken() || logEndLost(c.held.backup)
}

// demandDisarmed is the reason for a snapshot without an alarm that has ended.
const demandDisarmed recorder.SignalKind = "disarmed"

// demandAfterAlarm demands a snapshot once the alarm CORRUPT of the newest one has ended. Until then, every
// restored cluster would have that alarm, and refuse writes.
func (c *cluster) demandAfterAlarm() {
	m := c.state.lastHeld().newest
	if m == nil || !slices.Contains(m.Database.Alarms, "CORRUPT") || c.health == nil || c.maxAge == 0 ||
		c.state.demands.pending() {
		return
	}
	v := c.health.lastView()
	taken := m.ID.Time()
	if v != nil && v.At.After(taken) && v.Agreed().Quorum && len(membership.GateClusterOf(v).Alarms("CORRUPT")) == 0 {
		c.state.demands.add(demand{
			kind: demandDisarmed, timeline: m.Timeline, at: taken.Add(time.Millisecond),
		})
	}
}
