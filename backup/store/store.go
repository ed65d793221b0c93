package store

import (
	"context"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"
)

// Store is a flat space of objects, which are immutable by convention. Keys are separated by slashes,
// relative to the prefix of the store's URL, and never start or end with a slash. Implementations are safe
// for concurrent use. They retry lost responses, 409, 429, 500 and 503 within the context's deadline, if that
// is safe.
//
// Every error is an [*Error], whose kind errors.Is(err, NotFound) and so on recognize.
type Store interface {
	// Put writes an object. It returns only when the object is durable and, if src has a SHA-256, the stored
	// bytes have that hash. A source that does not have src.Size or src.SHA256 never becomes an object;
	// neither does a Put whose context ends early, and it leaves no parts behind, but for blocks that Azure
	// discards by itself. If the context ends while the store commits the whole object, the object may exist.
	//
	// With IfAbsent, a Put returns Exists and changes nothing if the key has an object, unless this call
	// wrote it and lost the response. With IfMatch, it replaces the object only if its ETag is still that
	// one, and otherwise returns Changed. After a lost response, Changed is possible although this Put
	// succeeded, if the next writer has replaced its object: swapped content must identify its writer.
	//
	// If a server rejects conditions, they are checked before the write, so two writers at the same moment
	// may both succeed. Other servers ignore them. [Probe] reports both kinds.
	Put(ctx context.Context, key string, src Source, opts PutOptions) (Info, error)

	// Get reads length bytes from offset, up to the object's end; a negative length means all. An offset
	// beyond the end is Invalid. The reader returns io.ErrUnexpectedEOF if bytes are missing. The caller
	// closes it.
	Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error)

	// Head describes an object, or returns NotFound.
	Head(ctx context.Context, key string) (Info, error)

	// List yields the objects whose key starts with prefix and sorts after the key `after`, in byte order of
	// their keys. It stops at the first error, which it yields last.
	List(ctx context.Context, prefix, after string) iter.Seq2[Info, error]

	// Delete removes an object. A missing object is not an error. A locked one returns Locked.
	Delete(ctx context.Context, key string) error

	// String returns the store's URL, without secrets.
	String() string
}

// Source is the content of a Put.
type Source struct {
	// Reader returns the content from its current position on. A failed attempt is retried only if it is also
	// an io.Seeker. Only the parts that are being sent are held in memory.
	Reader io.Reader
	// Size is the exact length in bytes, or Unknown. A shorter or longer Reader is an error.
	Size int64
	// SHA256 of the whole content; zero if unknown.
	SHA256 [32]byte
}

// Unknown is the Size of a Source that ends at the reader's io.EOF.
const Unknown int64 = -1

// PutOptions are the conditions and the retention of a Put.
type PutOptions struct {
	// IfAbsent makes the Put an exclusive create (S3: If-None-Match: *).
	IfAbsent bool
	// IfMatch makes the Put a compare-and-swap with the ETag of an earlier Put, Get or Head.
	IfMatch string
	// Retain puts the store's configured Object Lock (mode and days) on the object, if there is one.
	Retain bool
}

// Info describes one object.
type Info struct {
	Key      string
	Size     int64
	ETag     string    // opaque; for IfMatch. List may leave it empty.
	Modified time.Time // by the store's clock
	// SHA256 of the whole content; zero if the store does not know it.
	SHA256 [32]byte
	// RetainUntil is when the object's lock ends; zero without a lock, and in a List.
	RetainUntil time.Time
	// Archived is set by List for a storage class that can be read only after a retrieval.
	Archived bool `json:"-"`
}

const (
	// bytes, prefix included: what S3 allows (docs.aws.amazon.com/AmazonS3/latest/userguide/object-keys.html)
	keyMax     = 1024
	segmentMax = 255 // bytes: what file systems allow
)

// checkKey is validateKey for an operation of a store whose keys have a prefix.
func checkKey(op, prefix, key string) error {
	err := validateKey(key)
	if err == nil && len(joinKey(prefix, key)) > keyMax {
		err = fmt.Errorf("key %q is too long under the prefix %q", key, prefix)
	}
	if err != nil {
		return &Error{Op: op, Key: key, Kind: Invalid, Err: err}
	}
	return nil
}

// validateKey returns an error if key cannot name an object. A key is printable ASCII without spaces and
// backslashes, in segments divided by single slashes; no segment starts with a dot. So every key is also a
// path below the store's directory.
func validateKey(key string) error {
	if len(key) > keyMax {
		return fmt.Errorf("key has %d bytes, more than %d", len(key), keyMax)
	}
	for i := range len(key) {
		if c := key[i]; c <= ' ' || c >= 0x7f || c == '\\' {
			return fmt.Errorf("key %q has an invalid character", key)
		}
	}
	for segment := range strings.SplitSeq(key, "/") {
		switch {
		case segment == "":
			return fmt.Errorf("key %q has an empty segment", key)
		case segment[0] == '.':
			return fmt.Errorf("key %q has a segment that starts with a dot", key)
		case len(segment) > segmentMax:
			return fmt.Errorf("key %q has a segment of more than %d bytes", key, segmentMax)
		}
	}
	return nil
}

// validatePrefix is validateKey for the beginning of a key.
func validatePrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	return validateKey(strings.TrimSuffix(prefix, "/"))
}

// directoryOf returns a key up to its last slash: "a/b" for "a/b/c", "" for "a".
func directoryOf(key string) string { return key[:max(0, strings.LastIndexByte(key, '/'))] }

func joinKey(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "/" + key
}
