// Package kube reads the objects of Kubernetes as etcd stores them, without an API server.
//
// A decoded object equals what an API server of the same version serves. An object that is encrypted,
// damaged or of an unknown type is still listed: only decoding it fails. A [Reader]'s memory does not grow
// with the number of objects.
//
// Begin at [Open], [Reader] and [Object]. A [Map] reads the fields of a decoded object. It copies nothing and
// never panics: a field that is absent or has another type reads as zero.
//
// # Bounds
//
// Small objects that would take hours to decode, or gigabytes to print, are refused. The stored bytes are
// checked, since Kubernetes' decoders cannot be interrupted. No error of these checks quotes a value.
//
// # Versions
//
// An API server stores a beta version for a release longer than it needs to, and never rewrites an object by
// itself. So etcd holds versions that no server offers. [ToServedVersion] and [ConvertVersion] convert
// built-in objects between the versions of their type.
//
// # Encryption at rest
//
// A [Keyring] finds the keys: in files, on this machine, and in every version of a repository's node kits. It
// reads the next of them only when the keys so far have failed.
//
// # Deletions
//
// [RemoveDeletionMarks] removes the marks of a deletion from a stored object. It decodes nothing else, so
// fields that this program does not know, and the managedFields, keep their bytes.
//
// [FindOrphans] finds the objects of a db file that Kubernetes' garbage collector will delete, because all
// their owners are missing.
package kube
