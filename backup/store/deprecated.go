package store

// Answer is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
type Answer = answer

// Unasked is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
const Unasked = unknown

// ValidateKey is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
var ValidateKey = validateKey
