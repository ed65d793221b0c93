// Package object has the stored formats of a repository: its IDs, the names of its objects, manifests and
// signed documents. It parses exactly the names that it creates.
//
// Begin reading at [Timeline], [Segment] and [Manifest], the document that makes a snapshot a backup.
//
// # Documents
//
// [Documents] reads and writes the documents of a repository: JSON with a checksum and, where hosts have
// keys, a signature. [Seal] and [Unseal] encode and check one. An intact document of a newer version whose
// signature counts is refused by name (see [Refusal]): it is neither skipped nor called damage.
//
// # Segments and indexes
//
// An index of the change log is signed, stored and read like a segment, so a [Segment] describes it.
// [IndexKey] returns its name. [ProofOf] decodes the proof in the name of a signed segment or index.
//
// # The archive
//
// [IsArchive] says which timelines hold a repository's archive: the snapshot files that were imported from a
// directory. They belong to no cluster's history, and a catalog keeps them apart from the backups.
//
// # Forks
//
// [ForkTimeline] names the timeline of a fork. A fork has recorded changes that did not continue their
// timeline when they reached the store. Its segments keep their bytes, since a recorder cannot decrypt them,
// so their headers name the parent timeline.
package object
