// Package trust decides whose signatures on a repository's objects count. It has keys, the host names that an
// operator has pinned to them, and verdicts on signatures. It reads and writes no documents; package object
// does. Begin reading at [Policy] and [Ring].
//
// # Key files
//
// Its only I/O is that of [LoadSigner] and [LoadOrCreateSigner]. They keep a private key in a file: PKCS #8
// in PEM, as from `openssl genpkey -algorithm ed25519`. Only the file's owner can read the key. Programs that
// create it at the same time get the same key.
package trust
