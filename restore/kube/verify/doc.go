// Package verify decides whether a restored Kubernetes cluster has reconciled.
//
// [Run] checks in rounds: the API servers, the objects, and the vital signs of controllers and nodes. A
// cluster is reconciled only if every check has positive evidence in the same round. Nothing is written to a
// cluster before it has proved to be the one of the backup.
//
// # API servers
//
// A [ServerChecker] checks every API server on its own address: that it is ready, serves the restored etcd
// rather than a stale cache, was started after the restore, has the keys that the backup needs, and renews
// its lease. It only reads.
//
// # Objects
//
// An [Inventory] indexes the objects of the restore point in one pass. Names and revisions stay in memory.
// Values go to a file without a name, so any object can be read again without replaying the change log.
//
// A [DriftComparer] compares the objects of the cluster with it. One list of metadata per type tells
// untouched objects from rewritten ones by their resourceVersion. Only rewritten objects are read in full,
// once per version. What Kubernetes does by itself counts as moved on, and the routine of other controllers
// is noted. Every other change or deletion blocks until it is undone or accepted. The only verb used is list.
//
// # New addresses
//
// [MoveTasks] finds what is left to do in Kubernetes after its masters have got other addresses. A restore
// does not rewrite etcd's data, so nodes and ConfigMaps still describe the old site.
package verify
