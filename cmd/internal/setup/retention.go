package setup

import (
	"etcd-steward/backup/repo/retention"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/input"
)

// Retention is a cluster's policy with the time zone in which it counts days.
type Retention struct {
	Policy   retention.Policy
	Timezone string
}

// RetentionOf returns the configured retention.
func RetentionOf(cl *config.Cluster) Retention { return Retention{cl.Policy(), cl.Snapshot.Timezone} }

// JoinRetention returns the retention of a machine that joins masters with the retention first. Only a new
// master takes that as it is. For a machine that already prunes, or that may delete what the masters cannot,
// the store must not shorten any rule.
func JoinRetention(own *config.Cluster, first Retention, isNew, isJanitor bool) Retention {
	out := RetentionOf(own)
	switch {
	case own.HasOwnRetention():
		return out
	case isNew && !isJanitor:
		return first
	case isNew:
		out.Timezone = first.Timezone
	}
	a, b := out.Policy, first.Policy
	out.Policy = retention.Policy{
		Last: max(a.Last, b.Last), Hourly: max(a.Hourly, b.Hourly), Daily: max(a.Daily, b.Daily),
		Weekly: max(a.Weekly, b.Weekly), Monthly: max(a.Monthly, b.Monthly),
		Within: max(a.Within, b.Within), AnyMoment: max(a.AnyMoment, b.AnyMoment),
	}
	return out
}

// setRetention lets the daemon prune without an identity, unless a person has decided about that.
func (e *editor) setRetention(a Answers, cluster string) {
	if path := []string{"clusters", "prune", "without_identity"}; e.findField(false, path) == nil {
		e.setValue(true, path...)
	}
	if a.Janitor {
		e.setValue(input.ScheduleNever, "clusters", "snapshot", "schedule")
	}
	r, ok := a.Retention[cluster]
	if !ok {
		return
	}
	e.setValue(r.Timezone, "clusters", "snapshot", "timezone")
	p := r.Policy
	for i, n := range []int{p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly} {
		e.setValue(&n, "clusters", "retention", []string{"last", "hourly", "daily", "weekly", "monthly"}[i])
	}
	e.setValue(config.Duration(p.Within).String(), "clusters", "retention", "within")
	e.setValue(config.Duration(p.AnyMoment).String(), "clusters", "retention", "any_moment")
}
