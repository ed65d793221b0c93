package doctor

import (
	"strings"
	"time"
)

// Bounds of what is ordinary for an etcd that runs for months: a restart, an election, a slow write.
const (
	manyMoments = 5 // within Signature.Rare, or of Signature.Brief's length each
	manyWithin  = 15 * time.Minute
	recentPart  = 10 * time.Minute // before the log's end: there, a serious problem counts however rare it is
	stopMax     = time.Minute      // that an etcd takes to stop
)

// sighting is what is known of a signature while a log is read.
type sighting struct {
	Found
	since time.Time // when it began, or began again
	// lasted: it took longer than Signature.Brief, or came repeatedly
	lasted  bool
	moments int64                  // minutes in which it was seen
	recent  [manyMoments]time.Time // the last moments, as a ring
	many    bool                   // manyMoments of them came close together
	// others counts lines of systemd about services that are not named after etcd.
	others int64
}

// show adds a line.
func (f *sighting) show(l line, s *Signature) {
	if f.Last.Line == l.number {
		return // which another of its texts has shown
	}
	if f.since.IsZero() || f.Over {
		f.since = l.at
	}
	f.Found.show(l)
	if service := serviceIn(l.text[:min(len(l.text), headMax)]); service != "" &&
		!strings.Contains(service, "etcd") {
		f.others++
	}
	if s.Rare > 0 {
		f.addMoment(l.at, s.Least <= 1, s.Rare)
	}
}

// addMoment notes when it was seen. Lines within one minute can count as one moment.
func (f *sighting) addMoment(at time.Time, perMinute bool, within time.Duration) {
	last := f.recent[(f.moments+manyMoments-1)%manyMoments]
	if perMinute && f.moments > 0 && at.Sub(last) < time.Minute {
		return
	}
	f.recent[f.moments%manyMoments] = at
	f.moments++
	oldest := f.recent[f.moments%manyMoments]
	f.many = f.many || f.moments >= manyMoments && at.Sub(oldest) <= within
}

// markOver notes that it is over, and forgets it if it did not come often enough or was over soon.
func (f *sighting) markOver(l line, s *Signature) {
	if f.Lines == 0 || f.Over {
		return
	}
	if f.Lines < s.Least {
		f.Found = Found{}
		return
	}
	f.Over = true
	if s.Brief == 0 || f.lasted {
		return
	}
	if l.at.IsZero() || l.at.Sub(f.since) >= s.Brief {
		f.lasted = true
		return
	}
	if f.addMoment(l.at, true, manyWithin); f.many {
		f.lasted = true
		return
	}
	f.Found = Found{}
}

// forgetRecent forgets what other members caused just before etcd was told to stop: they are stopped with it.
func (f *sighting) forgetRecent(l line, s *Signature) {
	if s.Severity < Serious && !f.Over && !f.lasted && !l.at.IsZero() && l.at.Sub(f.since) < s.Brief {
		f.Found = Found{}
	}
}

// isOrdinary reports whether the log of a healthy etcd, from begin to end, may show it as often.
func (f *sighting) isOrdinary(s *Signature, begin, end time.Time) bool {
	if s.Rare == 0 || f.many || begin.IsZero() || f.Last.Time == nil {
		return false
	}
	if s.Least > 1 {
		return true
	}
	if s.Severity >= Serious && !f.Over && end.Sub(*f.Last.Time) < recentPart {
		return false
	}
	return time.Duration(f.moments)*s.Rare < end.Sub(begin)
}
