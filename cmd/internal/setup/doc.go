// Package setup makes a master run stewardd, and renews its certificates unattended.
//
// [Files] turns answers into the files that the daemon needs, without I/O. A [Machine] compares them with its
// own, writes those that differ, and sets them aside again. An [Enrollment] puts the machine on the roster of
// a repository. A [Card] has what an empty machine must know to restore the cluster.
//
// [Renewal.Renew] waits for open plans, but neither a store that is down nor a plan that was forged there can
// make a certificate expire.
package setup
