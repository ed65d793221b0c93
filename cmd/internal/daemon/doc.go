// Package daemon runs the scheduled jobs of each cluster, records changes, and serves health pages and
// metrics. Daemons on several masters share each tick through the store: one of them does the work. A missed
// tick is caught up, and an invalid config never replaces a valid one. Begin at [Run].
//
// # When snapshots are taken
//
// A snapshot is due at each tick of its schedule, unless the store has a backup that was streamed since that
// tick. schedule_jobs.go lists this job and all others, and has the pause that postpones ticks. schedule.go
// waits for a tick, takes its lease, and retries.
//
// A snapshot is also taken when the change log needs one before the next tick: after a gap, damage or a lost
// backup, for example (snapshot_on_demand.go). No pause postpones that. An extra one is taken when the log
// has outgrown the database (snapshot_extra.go).
//
// # What it leaves to others
//
// The daemon changes no member's disk. It only reports the results of steward-heal.service and
// steward-renew.service. Package recovery decides when a member heals itself.
package daemon
