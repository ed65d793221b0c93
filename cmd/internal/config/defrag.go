package config

import (
	"time"

	"etcd-steward/internal/input"
)

// defrag schedules the rolling defragmentation of the members that would return MinReclaimable bytes.
type defrag struct {
	// When to defragment; needs a snapshot schedule.
	Schedule string `yaml:"schedule"`
	// Skip members with less free space in their file; at least 1MiB.
	MinReclaimable Size `yaml:"min_reclaimable"`
	// The time between two members, 1s to 10m.
	Pause Duration `yaml:"pause"`
	// Accept that a cluster of one does not answer meanwhile.
	AllowSingleMember bool `yaml:"allow_single_member"`
}

func (c *checker) checkDefrag(cl *Cluster) {
	at := cl.at + ".defrag"
	parsed, ok := c.checkSchedule(cl, "defrag.schedule", cl.Defrag.Schedule)
	if ok && !parsed.IsNever() && cl.Snapshot.Schedule == input.ScheduleNever {
		c.reject(at+".schedule", "requires snapshot.schedule: the daemon takes a backup first")
	}
	checkRange(c, at+".min_reclaimable", cl.Defrag.MinReclaimable, Size(1<<20), Size(1<<40))
	checkRange(c, at+".pause", cl.Defrag.Pause, shortest, Duration(10*time.Minute))
}
