package config

import (
	"time"

	"etcd-steward/internal/config/schedule"
)

// defrag schedules the rolling defragmentation of the members that would return MinReclaimable bytes.
type defrag struct {
	Schedule          string   `yaml:"schedule"`
	MinReclaimable    Size     `yaml:"min_reclaimable"`
	Pause             Duration `yaml:"pause"`
	AllowSingleMember bool     `yaml:"allow_single_member"`
}

func (c *checker) checkDefrag(cl *Cluster) {
	at := cl.at + ".defrag"
	parsed, ok := c.checkSchedule(cl, "defrag.schedule", cl.Defrag.Schedule)
	if ok && !parsed.IsNever() && cl.Snapshot.Schedule == schedule.Never {
		c.reject(at+".schedule", "requires snapshot.schedule: the daemon takes a backup first")
	}
	checkRange(c, at+".min_reclaimable", cl.Defrag.MinReclaimable, Size(1<<20), Size(1<<40))
	checkRange(c, at+".pause", cl.Defrag.Pause, shortest, Duration(10*time.Minute))
}
