// Package coord has what daemons and commands tell each other through the store: marks, leases, the roster
// and the audit log. Each has its own promises, and its own files.
//
// # Marks
//
// [Marks] are the notes below coordination/ that daemons and commands share: verifications, the progress of
// recorders, failing jobs, pauses and drills. They guide people and schedules. No restore depends on them,
// and a lost one costs at most a repetition.
//
// # Leases
//
// [TakeLease] lets several daemons share one schedule: only one of them does the work of a tick.
//
// On a store with conditional writes, at most one holder has an unexpired lease, and a finished tick is not
// assigned again. On a store that ignores conditions (see store.Probe), two daemons may both do the work, but
// it is never lost. A lease is not a fence: a holder that was suspended may still write after it has expired.
// That is harmless, as backups never overwrite each other.
//
// # The roster
//
// The [Roster] is the document through which masters join a repository. It has the settings that they share,
// and their public keys. It is signed with a key that is derived from the join code. Masters keep only the
// public half, so neither the store nor a compromised master can change the roster.
//
// # The audit log
//
// The [AuditLog] says who ran which changing command, and with which result. Each entry is a signed object of
// its own that is written once, so the policies that protect backups also protect the log.
package coord
