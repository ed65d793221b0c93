package lives

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A mark is a moment that a written life refers to later.
type mark struct {
	point Point
	time  time.Time
	state State
}

// expectations return what is wrong, or "".
var expectations = map[string]func(*player) string{
	"green": func(p *player) string { return p.wantAlarms(func(all []Alarm) bool { return len(all) == 0 }) },
	"alarm": func(p *player) string { return p.wantAlarms(func(all []Alarm) bool { return len(all) > 0 }) },
	"critical": func(p *player) string {
		isCritical := func(a Alarm) bool { return a.Severity == "critical" }
		return p.wantAlarms(func(all []Alarm) bool { return slices.ContainsFunc(all, isCritical) })
	},
	"break":      expectAlarm(breakAlarm),
	"divergence": expectAlarm("divergence"),
	"stuck":      expectAlarm("member-stuck"),
	"no break": func(p *player) string {
		return p.wantAlarms(func(all []Alarm) bool { return !hasKind(all, breakAlarm) })
	},
	"success": func(p *player) string { return wantExit(p.last, 0) },
	"refusal": func(p *player) string { return wantExit(p.fetch(Request{Way: Restore, On: Spare}), exitRefused) },
	"failure": func(p *player) string { return wantExit(p.last, exitWanting) },
	"no growth": func(p *player) string {
		if p.hasGrown() {
			return fmt.Sprintf("the store had these numbers of objects: %v", p.sizes)
		}
		return ""
	},
	"live data": (*player).findStale,
	"good copy": func(p *player) string {
		listed := p.site.Type("backup", "list", "--store", "second")
		if listed.Exit != 0 || strings.Contains(listed.Said, "CRITICAL") {
			return listed.Said
		}
		return p.findDifference(Request{Way: Get, On: Master, FromCopy: true}, p.live)
	},
	"mark by default": func(p *player) string {
		return p.findDifference(Request{Way: Get, On: Spare}, p.marked.state)
	},
	"mark by revision": func(p *player) string { return p.wantMark(Request{Point: p.marked.point}) },
	"mark by time":     func(p *player) string { return p.wantMark(Request{Time: p.marked.time}) },
}

func expectAlarm(kind string) func(*player) string {
	return func(p *player) string {
		return p.wantAlarms(func(all []Alarm) bool { return hasKind(all, kind) })
	}
}

func (p *player) expect(e Event) {
	p.eventually(Expected, func() string { return expectations[e.Word](p) })
}

func (p *player) wantAlarms(right func([]Alarm) bool) string {
	alarms := p.readAlarms()
	if right(alarms) {
		return ""
	}
	return fmt.Sprintf("the alarms are %v", alarms)
}

func wantExit(got Outcome, want int) string {
	if got.Exit == want {
		return ""
	}
	return fmt.Sprintf("exit %d, want %d: %s", got.Exit, want, got.Said)
}

func (p *player) wantMark(r Request) string {
	r.Way, r.On = Restore, Spare
	got, want := p.fetch(r), p.marked.state
	if got.Exit == 0 && (got.Data.digest() != want.digest() || !slices.Equal(got.Data.Users, want.Users)) {
		return fmt.Sprintf("%v has %v, want %v", got.Point, got.Data, want)
	}
	return wantExit(got, 0)
}

// markPresent also lets the daemons see that nothing has changed until after the mark.
func (p *player) markPresent(Event) {
	timeline := p.fetch(Request{Way: Get, On: Master}).Timeline
	p.marked = mark{Point{timeline, p.live.Revision}, time.Now(), p.live}
	p.changed = time.Now().Add(time.Second)
}

func (p *player) expectWord(e Event) {
	if !strings.Contains(strings.Join(strings.Fields(p.last.Said), " "), e.Word) {
		p.violated(Expected, "the command does not say %q: %s", e.Word, p.last.Said)
	}
}

func (p *player) awaitSnapshots(e Event) {
	p.eventually(Expected, func() string {
		all := p.objects("manifest")
		if len(all) >= e.N {
			return ""
		}
		return fmt.Sprintf("the store has only %v", all)
	})
}

func (p *player) awaitSpool(Event) {
	p.eventually(Expected, func() string {
		if p.site.Spooled(p.live.Revision) {
			return ""
		}
		return "the newest revision is not in the spool"
	})
}
