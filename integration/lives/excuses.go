package lives

import (
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A harm is something that a life has destroyed for good. It excuses the reports of damage that name it, and
// the restore points that need it. Nothing else is excused.
type harm struct {
	name     string // of an object, or its backup's ID; "" for a range alone
	timeline string // "" if the life cannot know it
	from, to int64
}

// damageAlarms are the kinds of alarms that a harm can excuse.
var damageAlarms = []string{"verification", "verify-failed"}

var (
	segmentKey    = regexp.MustCompile(`([^/]+)/changes/[^/]+/(\w{16})-(\w{16})-(\w{26})`)
	snapshotKey   = regexp.MustCompile(`([^/]+)/snapshots/[^/]+/(\w{16})-(\w{26})`)
	namedRevision = regexp.MustCompile(`revisions?\s+(\d+)(?:\s+to\s+(\d+))?`)
)

func parseNumber(digits string, base int) int64 {
	n, _ := strconv.ParseInt(digits, base, 64) // the patterns admit only digits, or nothing
	return n
}

// harmOf returns the harm of losing an object. A snapshot also holds the revisions before its own.
func harmOf(key string) harm {
	segment := segmentKey.FindStringSubmatch(key)
	if segment != nil {
		return harm{segment[4], segment[1], parseNumber(segment[2], 16), parseNumber(segment[3], 16)}
	}
	snapshot := snapshotKey.FindStringSubmatch(key)
	if snapshot != nil {
		return harm{snapshot[3], snapshot[1], 1, parseNumber(snapshot[2], 16)}
	}
	return harm{name: path.Base(key)}
}

func (h harm) isNamedIn(text string) bool {
	if h.name != "" && strings.Contains(text, h.name) {
		return true
	}
	return slices.ContainsFunc(namedRevision.FindAllStringSubmatch(text, -1), func(found []string) bool {
		first := parseNumber(found[1], 10)
		return first <= h.to && h.from <= max(first, parseNumber(found[2], 10))
	})
}

func (p *player) isExcused(a Alarm) bool {
	isNamed := func(h harm) bool { return h.isNamedIn(a.Text + " " + a.Evidence) }
	return slices.Contains(damageAlarms, a.Kind) && slices.ContainsFunc(p.harms, isNamed)
}

// excusesFailure reports whether a listed point may be refused in these words.
func (p *player) excusesFailure(at Point, got Outcome) bool {
	if p.keysLost > 0 && got.Exit == exitRefused { // until the new key is pinned
		return true
	}
	return slices.ContainsFunc(p.harms, func(h harm) bool {
		return (h.timeline == "" || h.timeline == at.Timeline) && h.isNamedIn(got.Said)
	})
}

// harmFrom notes that the revisions from rev on are in danger, until endHarm.
func (p *player) harmFrom(rev int64) { p.harms = append(p.harms, harm{from: rev, to: math.MaxInt64}) }

// endHarm limits the open ranges to the revisions that exist by now.
func (p *player) endHarm() {
	for i := range p.harms {
		p.harms[i].to = min(p.harms[i].to, slices.Max(p.revisions()))
	}
}
