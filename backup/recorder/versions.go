package recorder

import (
	"fmt"
	"strings"
)

// watchBug is a bug of etcd's watch that loses, repeats or reorders events, and the release that fixed it
// (etcd CHANGELOG-3.4 to 3.6).
type watchBug struct {
	minor, fixed int // 3.minor before 3.minor.fixed
	what         string
}

const (
	earlyProgress  = "progress before its events (#15515)"
	lostEvents     = "events lost after a compaction (#17612)"
	lostTombstones = "deletions lost at a compaction's revision (#19249)"
	oldEvents      = "old events from a future revision (#20286)"
	untested       = "older than any version that the change log was tested with"
)

var watchBugs = []watchBug{
	{4, 25, earlyProgress},
	{4, 31, lostEvents},
	{4, 36, lostTombstones},
	{4, 38, oldEvents},
	{5, 8, earlyProgress},
	{5, 13, lostEvents},
	{5, 18, lostTombstones},
	{5, 22, oldEvents},
	{6, 2, oldEvents},
}

// watchBugsOf returns how a server's version is known to lose watch events, or "". What cannot be parsed as a
// version is not judged.
func watchBugsOf(version string) string {
	var minor, patch int
	if n, _ := fmt.Sscanf(version, "3.%d.%d", &minor, &patch); n != 2 {
		return ""
	}
	if minor < 4 {
		return untested
	}
	var why []string
	for _, b := range watchBugs {
		if b.minor == minor && patch < b.fixed {
			why = append(why, b.what)
		}
	}
	return strings.Join(why, "; ")
}

// trustProgress reports whether a server's progress notifications come after the events that they refer to.
func trustProgress(version string) bool {
	why := watchBugsOf(version)
	return why != untested && !strings.Contains(why, earlyProgress)
}
