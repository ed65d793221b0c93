// Package certfile finds and replaces the certificate files of one machine.
// Begin with [Find] and [Install].
//
// A private key is created where it is used. One rename swaps a certificate and its key, so a crash at any
// point leaves a matching pair. Calls with a tag are idempotent, and keep the files that they replace in the
// directory .steward-TAG beside them. All paths are those of the machine, without its root.
package certfile
