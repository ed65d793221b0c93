// Package backup implements the commands on a repository: create, list, show, import, export, copy, prune and
// compact. Verification is in package verify, and restore points are in package point.
//
// A backup exists only once its bytes were hashed and opened: the manifest is written last. Only objects that
// a stored plan names are deleted. A file or a copy appears completely or not at all. The package prints
// nothing, reads no configuration, and knows no schedule.
//
// Begin reading at [Create].
package backup
