package lives

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	pointsPerCheck = 5
	pointsPerSweep = 40
	breakAlarm     = "history-break"
)

// check types no hint, so a life can go on with an open break.
func (p *player) check(Event) { p.checkBeside(p.readAlarms) }

// checkBeside demands the live data unless there are alarms.
func (p *player) checkBeside(readAlarms func() []Alarm) {
	p.settle()
	if !p.hasDaemon() { // as a nightly job does; nothing else claims to have the live data
		p.typeCommand("backup", "create")
	}
	backedUp := p.hasDaemon() || p.last.Exit == 0
	var alarms []Alarm
	p.eventually(Green, func() string {
		alarms = readAlarms()
		if len(alarms) > 0 || !backedUp {
			return ""
		}
		if p.broken {
			return "all is green, although nobody has accepted the break"
		}
		return p.findStale()
	})
	if !p.mayBreak && hasKind(alarms, breakAlarm) {
		p.violated(Quiet, "a break is reported in an unbroken history: %v", alarms)
	}
	p.broken = p.broken || slices.ContainsFunc(alarms, needsAcceptance)
	p.eventually(Agreed, p.findDisagreement)
	p.tryPoints(spread(p.untriedPoints(), pointsPerCheck))
}

func (p *player) readAlarms() []Alarm {
	alarms := p.site.Alarms()
	p.logf("alarms: %v", alarms)
	return alarms
}

// needsAcceptance is false for the alarm about a stray etcd, which ends by itself.
func needsAcceptance(a Alarm) bool {
	return a.Kind == breakAlarm && strings.Contains(strings.Join(a.Commands, " "), "--adopt")
}

func hasKind(alarms []Alarm, kind string) bool {
	return slices.ContainsFunc(alarms, func(a Alarm) bool { return a.Kind == kind })
}

// findStale returns how a plain restore on another machine differs from the live data, or "".
func (p *player) findStale() string {
	return p.findDifference(Request{Way: Restore, On: Spare}, p.live)
}

func (p *player) findDifference(r Request, want State) string {
	got := p.fetch(r)
	switch {
	case got.Exit != 0:
		return fmt.Sprintf("%s exits with %d: %s", r.Way, got.Exit, got.Said)
	case got.Data.digest() != want.digest():
		return fmt.Sprintf("%s gives %v with %v; want revision %d with %v", r.Way, got.Point, got.Data,
			want.Revision, want)
	}
	return ""
}

func (p *player) findDisagreement() string {
	var first Point
	var firstWay Way
	for _, way := range []Way{Restore, Get, Export, Show} {
		got := p.fetch(Request{Way: way, On: Spare})
		// "newest" names a snapshot, so these two can be behind the change log.
		wholeLog := way == Restore || way == Get
		switch {
		case got.Exit != 0:
		case firstWay == "":
			first, firstWay = got.Point, way
		case got.Timeline != first.Timeline || wholeLog && got.Revision != first.Revision:
			return fmt.Sprintf("%s means %v, but %s means %v", firstWay, first, way, got.Point)
		}
	}
	return ""
}

func (p *player) sweep(Event) {
	clear(p.tried)
	all := p.untriedPoints()
	p.tryPoints(all[max(0, len(all)-pointsPerSweep):])
}

func (p *player) untriedPoints() (all []Point) {
	windows := p.site.Windows()
	for _, rev := range p.revisions()[1:] { // revision 1 has no data
		all = append(all, pointsAt(windows, rev)...)
	}
	return slices.DeleteFunc(all, func(at Point) bool { return p.tried[at] })
}

func (p *player) tryPoints(points []Point) {
	for _, at := range points {
		p.tried[at] = true
		got := p.fetch(Request{Way: Export, On: Master, Point: at})
		if got.Exit != 0 && !p.excusesFailure(at, got) {
			p.violated(Exact, "%v is listed, but cannot be restored: %s", at, got.Said)
		}
	}
}

func pointsAt(windows []Window, rev int64) (all []Point) {
	for _, w := range windows {
		if w.From <= rev && rev <= w.To {
			all = append(all, Point{w.Timeline, rev})
		}
	}
	return all
}

// spread returns at most n elements, at even distances.
func spread[T any](all []T, n int) (some []T) {
	n = min(n, len(all))
	for i := range n {
		some = append(some, all[(2*i+1)*len(all)/(2*n)])
	}
	return some
}

// keepsLiveData matches the hints for an operator who holds the running cluster to be right.
var keepsLiveData = regexp.MustCompile(`^steward backup (create|verify|copy)\b`)

// mend is an operator who wants all to be green.
func (p *player) mend(e Event) {
	if p.keysLost > 0 {
		p.endHarm()
		p.site.Pin()
		p.site.Reload()
		p.keysLost, p.forks = 0, nil
		p.broken = false // the record of a restore may count now, and explain a break
	}
	p.startDaemons(e)
	p.settle()
	rounds := 0
	p.eventually(Quiet, func() string {
		alarms := p.readAlarms()
		if rounds >= 2 { // the hints of an excused alarm must have been typed, too
			alarms = slices.DeleteFunc(alarms, p.isExcused)
		}
		if len(alarms) == 0 {
			return ""
		}
		rounds++
		p.typeHints(alarms)
		return fmt.Sprintf("the hints do not end %v", alarms)
	})
	if rounds > 0 {
		p.observe()
	}
	p.checkBeside(func() []Alarm { return slices.DeleteFunc(p.readAlarms(), p.isExcused) })
}

func (p *player) typeHints(alarms []Alarm) {
	var typed []string
	for _, a := range alarms {
		site, hasCopy := p.site.(Copied)
		if hasCopy && strings.Contains(a.Next, "set store under copies to an empty location") {
			p.logf("the copy gets an empty location")
			site.MoveCopy()
		}
		for _, command := range a.Commands {
			if keepsLiveData.MatchString(command) && !slices.Contains(typed, command) {
				typed = append(typed, command)
				p.typeCommand(strings.Fields(command)[1:]...)
			}
		}
	}
	p.site.Reload()
}
