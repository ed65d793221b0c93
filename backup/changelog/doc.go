// Package changelog has the format of the change log, its indexes, and the choice of the segments that reach
// a revision. A segment has all changes of the revisions First to Last of one timeline, as the records that
// etcd itself stores. docs/develop/format.md describes the bytes of segments and indexes.
//
// A segment is read back exactly or refused, whatever happened to its bytes. Reading takes memory for one
// event, not for the segment. The package does not talk to etcd; package recorder does.
//
// Begin reading at [Record], [OpenSegment] and [Cover].
//
// # Choosing segments
//
// [Cover] chooses, from names alone, what a restore point is rebuilt from: one full snapshot and the fewest
// segments. [Windows] says which restore points there are, and [ResolveTime] finds the revision of a time.
//
// A cover has no hole. A restore point outside every window is refused with its nearest neighbours. Nothing
// needs to be downloaded. These functions are pure and trust names; readers of a segment compare its name
// with its content.
//
// # Indexes
//
// An index lets a question about some keys skip the segments that lack those keys. It has the [Outline] of
// each segment that it covers: the segment's events without their values, and its first and last time mark. A
// reader gets that outline in place of a skipped segment. So the reader finds the same times, and the same
// evidence of two histories, as without an index. See [IndexBuilder] and [IndexQuestion].
package changelog
