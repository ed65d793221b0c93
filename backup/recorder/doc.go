// Package recorder runs the change log of one cluster: it watches a member, makes segments of the changes,
// and stores them in the repository.
//
// What it records is contiguous, or the gap is reported and a full snapshot demanded. Everything up to
// Status.Through is in the store. Memory and spool are bounded whatever the store does. Several recorders of
// one cluster do no harm. Events of a history that was cut never follow those of the one before. The package
// takes no snapshots and has no schedule for them; it signals when one is needed.
//
// Begin reading at [Recorder.Run].
//
// # The watch
//
// A [WatchStream] reads etcd's watch over the whole key space. It does not decode what it does not need: an
// event's record is taken from the message as the server wrote it.
//
// If its caller stops reading, so does the stream, and the server waits; etcd's own client buffers without
// bound instead. A stream reads one member, does not reconnect, and does not judge what it reads. The
// [Recorder] does that.
//
// # The spool
//
// [SpoolFileName] names the files of the spool directory, and [SpooledThrough] tells which changes wait
// there. It reads only the names, so it needs no identity and does not disturb a running recorder.
package recorder
