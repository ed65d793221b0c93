package lives

import (
	"slices"
	"strconv"
	"time"
)

const (
	day = 24 * time.Hour
	// AnyMoment is the only rule of a site's retention, apart from the last backups.
	AnyMoment = 3 * day
	// lastPointKept is how long the end of a lost history stays.
	lastPointKept = 30 * day
	// playTime bounds how long the events of a life take, apart from its hours.
	playTime = 3 * time.Hour
)

// A promise says that a prune must not take a state away, if it can be restored.
type promise struct {
	State
	until time.Duration // an age of the installation
}

type promises struct {
	age                 time.Duration
	moments, lastPoints []promise
	// seen counts the lastPoints whose loss a daemon or a backup has had the chance to notice.
	seen int
	// doubtful is a week after the last event across which the product may be unable to follow the history.
	// It keeps the point before only the first such event of a week.
	doubtful time.Duration
}

func (p *promises) noteDoubt() { p.doubtful = p.age + 7*day + playTime }

func (p *promises) promiseMoment(s State) {
	p.moments = slices.DeleteFunc(p.moments, func(m promise) bool { return m.Revision == s.Revision })
	p.moments = append(p.moments, promise{s, p.age + AnyMoment - playTime})
}

func (p *promises) promiseLastPoint(s State) {
	if p.age >= p.doubtful {
		p.lastPoints = append(p.lastPoints, promise{s, p.age + lastPointKept - playTime})
	}
}

// forgetBreaks is for a store whose evidence of a break may be lost, or no longer trusted.
func (p *player) forgetBreaks() {
	p.lastPoints, p.broken = nil, false
	p.noteDoubt()
	clear(p.tried)
}

// fetchPromised returns a sample of the promised points that can be restored now.
func (p *player) fetchPromised() (all []Outcome) {
	expired := func(m promise) bool { return m.until < p.age }
	p.moments, p.lastPoints = slices.DeleteFunc(p.moments, expired), slices.DeleteFunc(p.lastPoints, expired)
	windows := p.site.Windows()
	for _, m := range slices.Concat(p.lastPoints, spread(p.moments, pointsPerCheck)) {
		for _, at := range pointsAt(windows, m.Revision) {
			got := p.fetch(Request{Way: Export, On: Master, Point: at})
			if got.Exit == 0 && got.Data.digest() == m.digest() {
				all = append(all, got)
			}
		}
	}
	return all
}

// isRestorable reports whether some timeline still has the keys of an earlier restore. The users must be the
// same too, or have become those that etcd had then.
func (p *player) isRestorable(before Outcome, windows []Window) bool {
	return slices.ContainsFunc(pointsAt(windows, before.Revision), func(at Point) bool {
		got := p.fetch(Request{Way: Export, On: Master, Point: at})
		sameUsers := func(s State) bool { return slices.Equal(s.Users, got.Data.Users) }
		return got.Exit == 0 && got.Data.digest() == before.Data.digest() &&
			(sameUsers(before.Data) || slices.ContainsFunc(p.states[at.Revision], sameUsers))
	})
}

func (p *player) prune(e Event) {
	p.settle()
	p.typeCommand("backup", "verify", "--all") // only verified backups replace others
	backups := p.objects("manifest")
	promised, before := p.fetchPromised(), p.fetch(Request{Way: Get, On: Master})
	p.typeCommand("backup", "prune", "--yes", "--allow-large", "--keep-last", strconv.Itoa(max(1, e.N)))
	after, windows := p.fetch(Request{Way: Get, On: Master}), p.site.Windows()
	lost := slices.DeleteFunc(promised, func(o Outcome) bool { return p.isRestorable(o, windows) })
	isNew := func(key string) bool { return !slices.Contains(backups, key) }
	switch {
	case slices.ContainsFunc(p.objects("manifest"), isNew):
		p.logf("a daemon took a snapshot meanwhile, so a difference need not be due to the prune")
	case len(lost) > 0:
		p.violated(Retained, "%v no longer restores as %v", lost[0].Point, lost[0].Data)
	case before.Exit == 0 && (after.Timeline != before.Timeline || after.Revision < before.Revision):
		p.violated(Retained, "the default was %v, and is now %v: %s", before.Point, after.Point, after.Said)
	}
	clear(p.tried)
}
