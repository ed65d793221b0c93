// Package disk inspects, prepares and sets aside the data directories of etcd, measures the disk below them,
// and limits writes to it. Directories are renamed, never deleted, and a directory that another user controls
// cannot redirect root. Begin with [Inspect] and [SetAside].
//
// # Free space
//
// Working files leave a [Reserve] of free space to etcd. [FreeSpace] measures the space, and [CheckSpace]
// enforces the reserve.
//
// # Write limits
//
// A [WriteLimit] bounds the rate at which work writes to the local disk. It travels in a context, so it
// reaches every writer below a job and no other. The kernel's own limit (io.max) cannot tell a job from the
// recorder of the same process, nor be lifted by that process.
package disk
