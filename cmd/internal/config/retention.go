package config

import (
	"fmt"
	"time"
)

// RetentionWarnings returns valid periods that are probably meant otherwise: in restic, 6m is six months.
func (cl *Cluster) RetentionWarnings(now time.Time) (all []string) {
	warn := func(field string, d, least Duration) {
		if d > 0 && d < least {
			field = cl.at + ".retention." + field
			all = append(all, fmt.Sprintf("%s: %s: %s keeps next to nothing, as it is less than %s "+
				"(m means minutes; write six months as 183d)", cl.config.origin(field), field, d, least))
		}
	}
	// Nothing younger than an hour is ever removed.
	warn("within", cl.Retention.Within, Duration(max(time.Hour, cl.Schedules().Snapshot.Interval(now))))
	warn("any_moment", cl.Retention.AnyMoment, Duration(time.Hour))
	return all
}

// RefusesReadBack reports whether prune.without_identity was set to false, which setup leaves unchanged.
func (cl *Cluster) RefusesReadBack() bool {
	return !cl.Prune.WithoutIdentity && cl.config.given(cl.at+".prune.without_identity")
}

// HasOwnRetention reports whether the policy or its time zone was set, which setup leaves unchanged.
func (cl *Cluster) HasOwnRetention() bool {
	return cl.config.given(cl.at+".retention") || cl.config.given(cl.at+".snapshot.timezone")
}
