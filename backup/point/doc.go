// Package point locates a restore point in a repository, chooses the snapshot and the segments that lead to
// it, settles contradictions between them, and writes the database of that revision.
//
// Begin reading at [Locate] and [Located.Materialise].
//
// # Safety backups
//
// [UndoRoleOf] recognizes safety backups: those that a command takes before it overwrites keys with earlier
// values. Such a backup has the very state that a person wants to be rid of. The backup that ends the undo
// still has all that was not repaired yet, so it is recognized too.
package point
