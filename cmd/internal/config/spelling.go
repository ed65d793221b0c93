package config

import (
	"cmp"
	"strings"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/input"
)

// respell gives the values of all sources the one spelling that comparisons and earlier releases expect.
// Invalid values stay as they were typed, for check to report.
func (c *Config) respell() {
	respellStore(&c.Store, &c.S3, &c.Azure)
	for i := range c.Copies {
		cp := &c.Copies[i]
		respellStore(&cp.Store, &cp.S3, &cp.Azure)
		respellSchedules(&cp.Schedule, &cp.Prune)
	}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		s := &cl.Snapshot
		respellSchedules(&s.Schedule, &s.Compact, &cl.Prune.Schedule, &cl.Verify.Schedule, &cl.Verify.Deep,
			&cl.Drill.Schedule, &cl.Defrag.Schedule)
		if zone, err := input.LoadZone(s.Timezone); err == nil {
			s.Timezone = zone.String()
		}
		s.Member = strings.ToLower(s.Member)
		cl.respellEndpoints()
	}
	c.Log.Level, c.Log.Format = strings.ToLower(c.Log.Level), strings.ToLower(c.Log.Format)
	if c.Log.Level == "warning" {
		c.Log.Level = "warn"
	}
}

func respellStore(url *string, s3 *S3, a *Azure) {
	a.Endpoint, a.Identity = address.ServerURL(a.Endpoint), strings.ToLower(a.Identity)
	*url, s3.Endpoint = address.LowerSchemes(*url), address.ServerURL(s3.Endpoint)
	s3.ObjectLock.Mode = strings.ToLower(s3.ObjectLock.Mode)
	s3.SSE = cmp.Or(sseSpellings[strings.ToLower(s3.SSE)], s3.SSE)
}

func respellSchedules(texts ...*string) {
	for _, text := range texts {
		if s, err := input.ParseSchedule(*text, time.UTC); err == nil {
			*text = s.String()
		}
	}
}
