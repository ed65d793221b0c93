// Package repo keeps all backups of one cluster in a directory of a store. It detects every change of its
// documents, and writes the manifest last. It does not decide what to back up, keep or restore.
//
// Begin reading at [Open] and [Repo.Catalog].
//
// # A repository's own URL
//
// Screens print the URL of a cluster's repository, and people pass it back as the store. It must lead to that
// repository, and never to a new one inside it. [ClusterOfStore] recognizes such a store.
//
// # Long change logs
//
// [FoldSequences] replaces sequences of segments in a listing with one entry each (object.Fold).
// [AppendFoldMember] recognizes their members in a later listing. Folding does no I/O.
//
// A [Summary] lets a listing skip the parts of a change log that an earlier listing has seen. A part is
// skipped only if the store still lists both of its ends. docs/develop/change-log.md explains folds and
// summaries.
//
// # Caches
//
// A [SegmentCache] lets the steps of one command download each segment once. It has the stored bytes, so
// segments stay encrypted, and each reader checks them again. They are in a file without a name, whose space
// is free again however the process ends. The cache only saves requests: without free space, or after a
// problem with the file, the store is read.
//
// A [Mirror] answers questions about a repository's documents from a listing that was just made, and reads
// each document once. It serves reports. Nothing that restores or removes data uses it.
//
// # Adoptions
//
// An adoption is a document in which a host signs the hashes of backups and segments that were stored without
// a signature. An adopted object counts as signed by that host, and only with the same bytes. See
// [AdoptionIndex].
//
// # Daemons
//
// A [Memory] is what a daemon remembers of its repository, outside the store. An emptied store looks like a
// new one, so only this memory shows that backups were lost.
//
// [MasterSettings] are the choices that should be the same on all masters, as each one's daemon has them. The
// document says only whether a master has URLs, since those are secrets.
package repo
