// Package restore turns a restore point, or a snapshot file, into a member's data directory, offline. It
// promises:
//
//   - the directory appears complete or not at all, whatever crashes;
//   - every byte was checked, and the HashKV equals the backup's or, between two backups, the newest that a
//     member reported; with Options.Standby, the daemon may have done that for the older records;
//   - with a bump, the history is left out if it would make the database larger than the cluster had it;
//   - what would endanger data or give one cluster two histories is refused, with a hint to the safe way.
//
// It neither starts nor stops etcd, and deletes only what it wrote itself, with one exception: after a
// failure, a standby's database that it has taken by Options.MoveStandby.
//
// Begin at [Prepare] and [Plan.Execute].
//
// # Reading back
//
// [ReadBack] verifies a restore after etcd has started. It rebuilds the restore point from the signed
// snapshot and change log, compares it with the newest HashKV in that log, and reads every key back from the
// members. It completes a restore from a standby, which leaves that out to be fast.
//
// Keys, values, revisions, versions and lease IDs are compared byte by byte, so a forgery is found too. Older
// versions of keys, the TTLs of leases, users and roles are not compared. Nothing is changed.
package restore
