// Package rebuild brings the db file of a full snapshot to another revision with the change log, exactly:
// whatever etcd's HashKV covers is then byte for byte as the cluster had it at that revision, and the leases
// that keys are attached to exist.
//
// It checks that the log continues the snapshot without a hole, that both agree where they overlap, and that
// the result has the hash that a member gave, if one is recorded. Otherwise it returns
// damage.ErrMissingRevisions, damage.ErrContradiction or damage.ErrNotProven. It does not choose the snapshot
// and the segments (package changelog does). Authentication, alarms and members stay those of the snapshot.
// It makes no data directory (package restore does). After an error, discard the file.
//
// Beside the list of segments, memory does not grow with the file, the log, a segment or a transaction: it
// stays below 100 MB, or some fifteen times the largest event (etcd's own limit for one is 1.5 MiB).
//
// Begin reading at [To].
//
// # Working directories
//
// A [ScratchDir] holds a decrypted database in a private working directory that is removed after use.
// [FetchSnapshot] fetches a snapshot into it.
package rebuild
