package recorder

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/rootdir"
)

// A file is named <segment's key, its slashes replaced>~<SHA-256 of its bytes>. The next release reads what
// this one has left, so the form is fixed.
const (
	spoolSeparator = "~"
	spoolSlash     = "_" // in no spooled key: the upload adds the signature, which can have it
)

// SpoolFileName returns the name of the file that holds the segment with this key and hash.
func SpoolFileName(key string, sum [sha256.Size]byte) string {
	return strings.ReplaceAll(key, "/", spoolSlash) + spoolSeparator + hex.EncodeToString(sum[:])
}

// ParseSpoolFileName is the inverse of [SpoolFileName]. It rejects a name with a further ending, such as that of a
// damaged file.
func ParseSpoolFileName(name string) (object.Segment, [sha256.Size]byte, error) {
	key, digits, _ := strings.Cut(name, spoolSeparator)
	seg, err := object.ParseSegmentKey(strings.ReplaceAll(key, spoolSlash, "/"))
	if err != nil {
		return object.Segment{}, [sha256.Size]byte{}, err
	}
	sum, err := hex.DecodeString(digits)
	if err != nil || len(sum) != sha256.Size {
		return object.Segment{}, [sha256.Size]byte{}, errors.New("its name does not end in a SHA-256")
	}
	return seg, [sha256.Size]byte(sum), nil
}

// SpooledThrough returns the last spooled revision of each timeline. It returns none if the directory is missing, or
// belongs to another user.
func SpooledThrough(dir string) map[object.Timeline]object.Revision {
	last := map[object.Timeline]object.Revision{}
	names, _ := rootdir.Names(dir)
	for _, name := range names {
		seg, _, err := ParseSpoolFileName(name)
		if err == nil {
			last[seg.Timeline] = max(last[seg.Timeline], seg.Last)
		}
	}
	return last
}
