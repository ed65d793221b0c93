// Package history lists the Kubernetes objects of a restore point, the deletions in a cluster's history, and
// the deletions that are under way at a restore point.
//
// # Objects
//
// [PrintEach] prints the objects of a restore point, and [TakeCensus] counts them, in one pass and in
// bounded memory. An object that cannot be decoded is reported, and ends nothing. Tables and names never show
// the values of Secrets.
//
// # Deletions
//
// A [Tracker] finds the deletions in a cluster's history, and the last restore point before each began. A
// namespace, a CRD, a Helm release or an owner stands for the objects that went with it.
//
// It reads the history once. Memory grows with the number of objects that exist at one time, but not with
// their size or with the length of the history.
//
// # Deletions under way
//
// A [TerminatingFinder] finds the namespaces, CRDs, claims and volumes that are being deleted at a restore
// point. Their objects and data may all be there, but Kubernetes finishes the deletion as soon as it runs.
package history
