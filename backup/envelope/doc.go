// Package envelope seals a snapshot's content in a stored object, and opens it: independent zstd frames of 8
// MiB of content, encrypted to age recipients. Both directions are parallel, in memory that does not grow
// with the content.
//
// Decode returns without an error only if every byte of the object was checked. `age -d | zstd -d` reads the
// same content.
package envelope
