// Package certs decodes certificates, verifies their chains, and issues a certificate again: for the same key
// and the same uses, with new dates and possibly other names. It reads no files and no clock. Begin with
// [Parse], [Verify] and [Leaf].
package certs
