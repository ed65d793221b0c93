// Package vitals checks that a restored cluster works: its objects converge, its components renew their
// leases and answer canaries, and none of the known incidents of restores has occurred. Begin at
// [Monitor.Round].
//
// A steady state looks converged with every controller dead, so a check passes only on positive evidence. A
// fault that the backup already had is a note. Of each object, only a summary is kept in memory.
//
// # Canaries
//
// A [CanarySet] proves that controllers work, by creating harmless objects and waiting for the reaction.
//
// Only an object that this run has created counts as proof. Only an object that has both the name and the
// label of a canary is ever deleted. The names are few and fixed, so that a Role can list them.
package vitals
