// Package spooled tells which recorded changes wait in a machine's spool directory. It reads only the names
// that package record gives its files, so it needs no identity and does not disturb a running recorder.
package spooled

import (
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/rootdir"
)

// Through returns the last spooled revision of each timeline. It returns none if the directory is missing, or
// belongs to another user.
func Through(dir string) map[object.Timeline]object.Revision {
	last := map[object.Timeline]object.Revision{}
	names, _ := rootdir.Names(dir)
	for _, name := range names {
		key, sum, _ := strings.Cut(name, "~")
		s, err := object.ParseSegmentKey(strings.ReplaceAll(key, "_", "/"))
		if err == nil && len(sum) == 2*len(object.SHA256{}) { // a damaged file has a further ending
			last[s.Timeline] = max(last[s.Timeline], s.Last)
		}
	}
	return last
}
