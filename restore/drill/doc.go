// Package drill rehearses a restore on a copy: it builds a data directory with the code of a real restore,
// starts a scratch etcd on it, and reads every key back. It never connects to the cluster, and writes only
// its report to the store.
//
// A drill that fails says that the restore point is bad. A drill that cannot run, as without the store, the
// identity or enough space, says nothing about it and leaves no report.
//
// Begin at [Run].
package drill
