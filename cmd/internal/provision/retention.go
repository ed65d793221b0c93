package provision

import "etcd-steward/internal/config/schedule"

// setRetention lets the daemon prune without an identity, unless a person has decided about that.
func (e *editor) setRetention(janitor bool) {
	if path := []string{"clusters", "prune", "without_identity"}; e.findField(false, path) == nil {
		e.setValue(true, path...)
	}
	if janitor {
		e.setValue(schedule.Never, "clusters", "snapshot", "schedule")
	}
}
