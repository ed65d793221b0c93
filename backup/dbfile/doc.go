// Package dbfile reads and edits etcd's db file offline. It returns revisions, records, leases, and the
// HashKV that etcd itself would return. It knows the records of etcd 3.4 to 3.7.
//
// A [File] never writes; an [Edit] does, and [File.CopyCompacted] makes a new file. Memory does not grow with
// the file. A truncated, damaged or crafted file gives an error, never a crash: bbolt trusts the offsets in
// its pages, so the package reads them itself and checks each one. A file that can be read need not be
// complete: that is what [File.Check] and the hash in a snapshot's trailer are for.
//
// Begin reading at [Open].
//
// # Outlines
//
// An [OutlineWriter] reduces a db file, while it streams by, to what a proof of it needs: the pages without
// the values of their records. [OpenOutline] reads an outline with the code that reads files, so both give
// the same facts and the same refusals.
//
// A stream does not tell which pages are in use: a free page keeps its old content, and a value may look like
// a page. So the writer outlines everything that may be a page, and judges nothing. Time and the size of the
// outline are linear in the length of any stream. Memory is at most 16 MiB for one page, and 2 KiB per GB. An
// outline takes 50 bytes per record and 30 per page, and the whole length of pages without records.
//
// # Dropping the history
//
// [DropHistory] removes the history from a db file that is about to get a revision bump. A rebuilt file has
// every write since its snapshot, and can be many times the size that the cluster's own database ever had.
// After a bump, etcd discards that history at its start. But the file does not shrink, and etcd compares the
// file's size with its quota.
//
// # Key spans
//
// [SplitKeys] divides the keys of a db file into short ranges, and [KeySpans.Served] reads those back from a
// running etcd. etcd counts all keys of a range for each page of it, so paging through a single range would
// take quadratic time. The ranges begin at sampled keys: sorting all of them would take memory or many
// passes.
package dbfile
