package lives

import (
	"fmt"
	"slices"
	"time"
)

// An Invariant is a promise of the product.
type Invariant string

// The invariants, and what a written life expects beyond them.
const (
	Exact      Invariant = "a restore yields what etcd had"
	Agreed     Invariant = "all commands mean the same point"
	Green      Invariant = "green means that a plain restore has the live data"
	Retained   Invariant = "retention keeps promised points and the default"
	Quiet      Invariant = "an alarm has a cause, and its hints end it"
	Recorded   Invariant = "writes reach the store while one daemon reaches it and a quorum"
	Followed   Invariant = "a plain restore has the side with a quorum that continues the history, or asks"
	Told       Invariant = "no command passes over acknowledged writes in silence"
	Unresolved Invariant = "a check that could not run resolves no finding"
	Expected   Invariant = "the life has its expected result"
)

// A Violation ends a life.
type Violation struct {
	Invariant Invariant
	Text      string
	// Played is the life up to the event that has shown it.
	Played Life
}

// patience is how long daemons may take to catch up, or to correct what commands say.
const patience = 2 * time.Minute

// A player knows what has happened to a site.
type player struct {
	site    Site
	network Network // nil unless the life has one
	life    Life
	incident
	logf func(format string, args ...any)
	oracle
	promises
	violation *Violation

	live    State
	changed time.Time // when etcd or a daemon last did; zero once the daemons have caught up
	serial  int64     // makes every key, value, lease and user unique
	running []bool    // by master
	disks   map[string]bool
	lostAt  int64 // the last revision of the history that was replaced last
	saved   string
	last    Outcome // of the last event that is a command
	marked  mark
	tried   map[Point]bool // since the last change of the history

	harms       []harm
	unmountedAt int64         // the lowest revision since the store was unmounted
	sizes       []int         // the number of objects after each upkeep
	happened    []string      // the kinds of the events that were possible
	skipped     bool          // the present event was not
	longestWait time.Duration // of a write for the store, during a fault

	halted, outage, unmounted, rekeyed bool

	keysLost int     // since keys were last pinned
	forks    []int64 // the revisions to which etcd was set back meanwhile

	mayBreak  bool // the product has had a reason for the finding history-break
	broken    bool // a break is evident or was reported, and nothing has happened that could end it
	unflushed bool // a daemon may have left changes in its spool
}

// play returns the player at the end of a life, or at its first violation.
func play(l Life, site Site, logf func(format string, args ...any)) *player {
	p := &player{
		life: l, site: site, logf: logf, oracle: oracle{states: map[int64][]State{}},
		running: make([]bool, l.Masters()), disks: map[string]bool{}, tried: map[Point]bool{},
	}
	if l.Has("network") {
		p.network = site.(Network)
	}
	defer p.endDaemons(Event{Verb: "kill"})
	p.observe()
	for i, e := range l {
		v := verbs[e.Verb]
		p.skipped = !p.isPossible(v)
		if p.skipped {
			continue
		}
		logf("== %v (revision %d)", e, p.live.Revision)
		if v.needs&needsEtcd != 0 {
			p.boot()
		}
		v.play(p, e)
		if !p.skipped {
			p.happened = append(p.happened, e.kind())
		}
		if p.violation != nil {
			p.violation.Played = l[:i+1]
			break
		}
		if !e.Hurried {
			p.settle()
		}
	}
	return p
}

func (p *player) isPossible(v verb) bool {
	return (v.needs&needsStore == 0 || !p.outage) && (v.needs&needsNetwork == 0 || p.network != nil) &&
		(v.needs&needsNoIncident == 0 || len(p.faulty) == 0)
}

func (p *player) violated(i Invariant, format string, args ...any) {
	if p.violation == nil {
		p.violation = &Violation{Invariant: i, Text: fmt.Sprintf(format, args...)}
	}
}

func (p *player) hasDaemon() bool { return slices.Contains(p.running, true) }

// observe tells the oracle of etcd's newest state.
func (p *player) observe() {
	p.live, _ = p.site.Read(0)
	p.note(p.live)
	p.changed = time.Now()
}

// observePast tells the oracle of all earlier states that etcd serves.
func (p *player) observePast() {
	for rev := p.live.Revision - 1; rev > 0; rev-- {
		s, held := p.site.Read(rev)
		if !held {
			return
		}
		p.note(s)
	}
}

// settle waits for the daemons. One that never catches up is no violation: it may be right to refuse.
func (p *player) settle() {
	if !p.hasDaemon() || p.halted || p.outage || p.changed.IsZero() {
		return
	}
	began, changed := time.Now(), p.changed
	p.changed = time.Time{}
	for !p.site.Recorded(p.live.Revision, changed) {
		if time.Since(began) > patience {
			p.logf("the daemons have not caught up")
			return
		}
		p.site.Wait(200*time.Millisecond + time.Since(began)/10)
	}
	p.promiseMoment(p.live)
	p.seen = len(p.lastPoints)
}

// eventually reports a problem that lasts for all of the patience. Without a daemon, nothing could end it.
func (p *player) eventually(i Invariant, problem func() string) {
	limit := patience
	if i == Quiet {
		limit *= 4 // for three minutes, the alarm about a stray etcd can hide the one whose hint helps
	}
	for pause := time.Second; p.violation == nil; pause *= 2 {
		text := problem()
		switch {
		case text == "":
			return
		case pause > limit || !p.hasDaemon():
			p.violated(i, "%s", text)
		default:
			p.logf("not yet: %s", text)
			p.site.Wait(pause)
		}
	}
}

// fetch is the only way to restored data, so the oracle sees all of it.
func (p *player) fetch(r Request) Outcome {
	got := p.site.Fetch(r)
	if got.Exit != 0 {
		p.logf("%s %v on %s: exit %d: %s", r.Way, r.Point, r.On, got.Exit, got.Said)
		return got
	}
	p.logf("%s on %s: %v from the snapshot of %d", r.Way, r.On, got.Point, got.Snapshot)
	if r.Way == Show {
		return got
	}
	if r.Revision != 0 && got.Point != r.Point {
		p.violated(Exact, "%s of %v gives %v", r.Way, r.Point, got.Point)
	}
	wrong := p.judge(r.Way, got)
	if wrong != "" {
		p.violated(Exact, "%s of %v gives %s", r.Way, got.Point, wrong)
	}
	return got
}

func (p *player) typeCommand(args ...string) {
	p.last = p.site.Type(args...)
	if slices.Contains(args, "create") && !slices.Contains(args, "--from-file") {
		p.seen = len(p.lastPoints)
	}
	p.broken = p.broken && !slices.Contains(args, "--adopt")
	p.logf("%v: exit %d: %s", args, p.last.Exit, p.last.Said)
}
