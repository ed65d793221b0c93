// Package spooled names the files of a recorder's spool directory, and tells which changes wait there. It
// reads only the names, so it needs no identity and does not disturb a running recorder.
package spooled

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
	separator = "~"
	slash     = "_" // in no spooled key: the upload adds the signature, which can have it
)

// FileName returns the name of the file that holds the segment with this key and hash.
func FileName(key string, sum [sha256.Size]byte) string {
	return strings.ReplaceAll(key, "/", slash) + separator + hex.EncodeToString(sum[:])
}

// ParseFileName is the inverse of [FileName]. It rejects a name with a further ending, such as that of a
// damaged file.
func ParseFileName(name string) (object.Segment, [sha256.Size]byte, error) {
	key, digits, _ := strings.Cut(name, separator)
	seg, err := object.ParseSegmentKey(strings.ReplaceAll(key, slash, "/"))
	if err != nil {
		return object.Segment{}, [sha256.Size]byte{}, err
	}
	sum, err := hex.DecodeString(digits)
	if err != nil || len(sum) != sha256.Size {
		return object.Segment{}, [sha256.Size]byte{}, errors.New("its name does not end in a SHA-256")
	}
	return seg, [sha256.Size]byte(sum), nil
}

// Through returns the last spooled revision of each timeline. It returns none if the directory is missing, or
// belongs to another user.
func Through(dir string) map[object.Timeline]object.Revision {
	last := map[object.Timeline]object.Revision{}
	names, _ := rootdir.Names(dir)
	for _, name := range names {
		seg, _, err := ParseFileName(name)
		if err == nil {
			last[seg.Timeline] = max(last[seg.Timeline], seg.Last)
		}
	}
	return last
}
