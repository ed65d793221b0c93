package envelope

import (
	"context"
	"errors"
	"io"
	"runtime"

	"filippo.io/age"

	"etcd-steward/backup/repo/object"
)

// BlockSize is the length of content in every frame but the last. All zstd decoders support windows of 8 MiB
// (RFC 8878, 3.1.1.1.2).
const BlockSize = 8 << 20

// ErrDamaged means that the object's bytes have changed, or do not match its manifest. Errors of the store
// and the destination, and missing keys, are not ErrDamaged.
var ErrDamaged = errors.New("object is damaged")

// ErrNoIdentity means that the object is encrypted, and no identity can read it.
var ErrNoIdentity = errors.New("no age identity that can read it")

// ErrAborted is returned by a Writer after Abort.
var ErrAborted = errors.New("aborted")

// Options of a Writer.
type Options struct {
	// Recipients can read the object. Without any, it is not encrypted.
	Recipients []age.Recipient
	// Workers compress in parallel; 0 means GOMAXPROCS, at most 4. There are at least two. A Writer holds
	// two frames, and about 2 MiB for each worker.
	Workers int
}

// Sealed describes an object for its manifest.
type Sealed struct {
	Size        int64 // of the object
	SHA256      object.SHA256
	BlockSize   int64
	Blocks      []object.Block
	ContentSize int64
	Recipients  []string // as text; empty for an unencrypted object
}

// Object returns the manifest's description of the object with a key.
func (s Sealed) Object(key string) object.DataObject {
	return object.DataObject{
		Key: key, Size: s.Size, SHA256: s.SHA256, Recipients: s.Recipients,
		BlockSize: s.BlockSize, Blocks: s.Blocks,
	}
}

// Fetch reads length bytes of the object from offset, or fewer if the object ends. The caller closes the
// reader. It is called from several goroutines, and once for one byte more than the object should have. It is
// responsible for retries.
type Fetch func(ctx context.Context, offset, length int64) (io.ReadCloser, error)

// DecodeOptions are the options of Decode.
type DecodeOptions struct {
	Identities []age.Identity
	// Workers decompress in parallel; 0 means GOMAXPROCS. The memory limit of Decode can reduce them.
	Workers int
	// Progress is called with the number of stored bytes that were read, from one goroutine at a time. The
	// last call has the object's size.
	Progress func(done int64)
	// WholeObject also compares the SHA-256 of the stored object. Without it, age and the hashes of the
	// blocks check every byte.
	WholeObject bool
}

func workers(n, most int) int {
	if n <= 0 {
		n = runtime.GOMAXPROCS(0)
		n = min(n, most)
	}
	return n
}
