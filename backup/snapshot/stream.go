// Package snapshot takes one full snapshot from a live member. It chooses the member, streams the database
// once into a spool directory while it hashes, compresses and encrypts, and proves the result from its own
// bytes: from a raw copy, or from an outline that is made on the way.
//
// A Spool holds what etcd's own SHA-256 trailer says. Memory does not grow with the database, the disk is not
// filled, and a stalled stream is aborted. Nothing in the cluster is changed, nothing is uploaded, and
// no failure is retried: the caller decides whether to take another snapshot.
package snapshot

import (
	"io"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/revision"
)

// SpoolOptions say where and how a snapshot is spooled.
type SpoolOptions struct {
	// Dir is the spool directory, created with mode 0700.
	Dir string
	// Recipients can read the sealed object. Without any, it is not encrypted.
	Recipients []age.Recipient
	// Unsealed omits the sealed object, for a caller that only reads the database. Object is then nil.
	Unsealed bool
	// StallTimeout is how long the stream may make no progress; 0 means 30 s.
	StallTimeout time.Duration
	// Progress is called now and then with the bytes received and the total that the member announced.
	Progress func(done, total int64)
	// LimitLifted is called if the context's limit on the disk (package disklimit) is lifted for the rest of
	// the stream, to protect the member. It may be nil.
	LimitLifted func(why string)
	// Outline spools only an outline of the database instead of a raw copy. The Spool then has no Path, and
	// has the records of only the revisions in Keep.
	//
	// If the outline cannot prove the database, as with a page above 16 MiB, a second snapshot is taken with
	// a raw copy. Repeated is called before that, if it is not nil.
	Outline  bool
	Keep     []revision.Revision
	Repeated func(why string)
	// Follow, if set, is called before a database of at least FollowFrom bytes is streamed, and must not
	// block. It gets the sealed object, which then grows, and the member's revision. The snapshot has a later
	// one if the member applies a write during the next round trip.
	Follow     func(object io.ReaderAt, likely revision.Revision)
	FollowFrom int64
}
