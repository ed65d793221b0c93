// Package copies compares a repository with its copies in other stores: how far a copy is behind, and whether
// one has a restore point that another lacks. It copies nothing; package backup does. Its only write is
// [Comparison.NoteCopied], which notes the progress in the copy.
//
// Copies are rarely pruned, so a [Gauge] and [Compare] work at the cost of what is new. Without that note of
// progress, Compare compares everything. See docs/backup/copies.md.
package copies
