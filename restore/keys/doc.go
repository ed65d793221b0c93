// Package keys reads keys and Kubernetes objects at restore points, compares them with each other or with the
// running cluster, and puts keys back. It knows no flags.
//
// # Reading and comparing
//
// Begin at [Repo], which has the restore points. [Sides] and [ObjectSides] are two states to compare, and
// [FindLoss] counts the changes that a restore undoes. None of these restores anything.
//
// # Putting keys back
//
// A [PutBackJob] writes keys of a restore point into a running etcd, which undoes their deletion or change.
// Every write or deletion is on condition that the key is as it was when the work began. Its outcome is read
// from the cluster afterwards. With a [LastPutBack], the same command finishes an interrupted run.
package keys
