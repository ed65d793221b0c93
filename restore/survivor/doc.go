// Package survivor recovers a cluster that has lost its quorum from the data directories that are left. It
// says what they prove, and makes a snapshot file of the best one, for a normal restore. The directories stay
// as they are: etcd runs on a copy, without a network.
//
// Begin at [Examine] and [Case.Recover].
//
// # force-new-cluster
//
// A stock `etcd --force-new-cluster` on the directory itself throws acknowledged writes away, and ends the
// members that still run. docs/restore/lost-quorum.md has both. [InPlace], in force_new_cluster.go, uses it
// where neither can happen.
//
// # Writes that a running cluster lacks
//
// [FindSurplus] finds writes that a stopped member has and its running cluster lacks. They prove that the
// cluster has lost data, as when most members have started again on empty directories.
package survivor
