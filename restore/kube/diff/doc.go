// Package diff knows the part of a Kubernetes object that its users write. It compares objects by that part.
// [DeclaredPart] returns it, and an undo brings it back.
//
// [Fields] compares two versions of one object field by field, a [Comparison] two states of a cluster object
// by object, and a [History] the versions of an object in the change log.
//
// By default they report what somebody has declared, not what Kubernetes maintains by itself. No result holds
// the value of a Secret unless Options.Secrets is set. Their inputs are never modified.
package diff
