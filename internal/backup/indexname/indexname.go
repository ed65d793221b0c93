// Package indexname has the names of the change log's indexes. An index is signed, stored and read like a
// segment, so an object.Segment describes it.
package indexname

import (
	"fmt"
	"path"
	"strings"

	"etcd-steward/backup/repo/object"
)

const (
	// directory sorts before the days of the log. Daemons keep listing what follows the newest segment, and
	// would otherwise download the names of all indexes each time.
	directory     = "/changes/0-index/"
	ending        = ".idx.zst"
	segmentEnding = ".chg.zst"
)

// Prefix returns the directory of a timeline's indexes.
func Prefix(t object.Timeline) string { return t.String() + directory }

// Holds reports whether a key is in a directory of indexes, well-formed or not.
func Holds(key string) bool { return strings.Contains(key, directory) }

// Key returns the name of an index, without a proof.
func Key(x object.Segment) string {
	key := object.SegmentKey(x.Timeline, x.First, x.Last, x.ID, x.Encrypted)
	return Prefix(x.Timeline) + strings.Replace(path.Base(key), segmentEnding, ending, 1)
}

// Parse is the inverse of Key, and also accepts a name with a proof.
func Parse(key string) (object.Segment, error) {
	timeline, name, found := strings.Cut(key, directory)
	fields := strings.SplitN(name, "-", 3)
	if !found || len(fields) < 3 || !strings.Contains(name, ending) {
		return object.Segment{}, fmt.Errorf("object %q is no index", key)
	}
	const idLength = 26
	day := object.SnapshotID(fields[2][:min(idLength, len(fields[2]))]).Time().Format("2006-01-02")
	x, err := object.ParseSegmentKey(timeline + "/changes/" + day + "/" + strings.Replace(name, ending, segmentEnding, 1))
	x.Key = key
	return x, err
}
