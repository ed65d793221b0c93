// Package retention decides which backups stay, and removes the other backups and segments by a plan that is
// stored first.
//
// Only verified backups can replace others: whoever can write to the store can add any number of objects that
// look like backups, and none of them may push a real one out. An unverified backup stays as long as the
// rules keep it, and counts for none of them.
//
// No policy, however mistyped, removes the newest good backup, the newest verified one, the newest one of the
// current timeline or of a set of recipients, one of the last two, or one younger than an hour. Whether a
// backup is good is for the caller to say.
//
// Begin reading at [Policy], [Apply] and [Moments]. The decisions are pure: they depend only on their
// arguments, and remove nothing.
//
// # Pruning
//
// [PrunePlans] stores and executes a [PrunePlan]. [LockedUntil] tells whether an object may be deleted: in a
// bucket with versions, the deletion of a locked object succeeds, and hides the object.
//
// # Keeps
//
// A [Keep] is a signed request that no prune removes a backup before a date. A master can overwrite whatever
// it can write, so the object's name has all that decides, and its content only the note.
package retention
