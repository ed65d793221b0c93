// Package atomicfile makes files and renames durable. A file appears whole or not at all, and after a return
// without an error it is on disk. Begin with [Write].
//
// [WriteState] and [ReadState] keep small JSON documents in a directory that only this process's user can
// change.
package atomicfile
