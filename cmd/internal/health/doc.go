// Package health finds what is wrong with a cluster: from what its members say (package probe), what they
// said before, and what is known of its backups and certificates. Each finding has a severity, the evidence,
// a confidence, and the next command to type.
//
// It is pure: it makes no request, changes nothing, and reads no clock. A healthy cluster has no finding
// above info, and no view makes it panic. A member that does not answer from here may be healthy: nothing is
// guessed.
//
// Begin at [Examine]. Package checkup collects its [Input]. kinds.go has a row for each [Kind] of finding.
// The row's traits say how that kind is treated, and stewardd reads them with [HasTrait].
package health
