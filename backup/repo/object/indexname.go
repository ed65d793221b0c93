package object

import (
	"fmt"
	"path"
	"strings"
)

const (
	// indexDirectory sorts before the days of the log. Daemons keep listing what follows the newest segment, and
	// would otherwise download the names of all indexes each time.
	indexDirectory       = "/changes/0-index/"
	indexEnding          = ".idx.zst"
	indexedSegmentEnding = ".chg.zst"
)

// IndexPrefix returns the directory of a timeline's indexes.
func IndexPrefix(t Timeline) string { return t.String() + indexDirectory }

// IsIndexKey reports whether a key is in a directory of indexes, well-formed or not.
func IsIndexKey(key string) bool { return strings.Contains(key, indexDirectory) }

// IndexKey returns the name of an index, without a proof.
func IndexKey(x Segment) string {
	key := SegmentKey(x.Timeline, x.First, x.Last, x.ID, x.Encrypted)
	return IndexPrefix(x.Timeline) + strings.Replace(path.Base(key), indexedSegmentEnding, indexEnding, 1)
}

// ParseIndexKey is the inverse of IndexKey, and also accepts a name with a proof.
func ParseIndexKey(key string) (Segment, error) {
	timeline, name, found := strings.Cut(key, indexDirectory)
	fields := strings.SplitN(name, "-", 3)
	if !found || len(fields) < 3 || !strings.Contains(name, indexEnding) {
		return Segment{}, fmt.Errorf("object %q is no index", key)
	}
	const idLength = 26
	day := SnapshotID(fields[2][:min(idLength, len(fields[2]))]).Time().Format("2006-01-02")
	x, err := ParseSegmentKey(timeline + "/changes/" + day + "/" + strings.Replace(name, indexEnding, indexedSegmentEnding, 1))
	x.Key = key
	return x, err
}
