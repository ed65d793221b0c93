package lives

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// A Fault impairs one master, and leaves all data as it is.
type Fault string

// Faults are all of them, as events name them.
var Faults = []Fault{
	"cut masters", "cut peers", "cut inbound", "cut outbound", "cut clients", "cut etcd", "cut store",
	"pause etcd", "pause daemon", "freeze", "late", "outdate password", "outdate certificate",
}

// A Network is a site whose masters, numbered from 0, can fail one by one.
type Network interface {
	// Recorder returns the master whose daemon records, or else 0.
	Recorder() int
	Impair(f Fault, master int) (repair func())
	// Use directs clients to these masters, and commands to the first of them.
	Use(masters ...int)
	// Findings returns those of a master's daemon.
	Findings(master int) []Alarm

	Lead(master int)
	HaltMember(master int)
	BootMember(master int, flags ...string)
	WipeMember(master int)
	EditMember(master int, edit func(path string) error)
	// RemoveMember and AddMember do what etcdctl does. The added member starts without data.
	RemoveMember(master int)
	AddMember(master int)
	// SetCorrupt raises or disarms the alarm CORRUPT of a member; -1 names none.
	SetCorrupt(master int, raised bool)

	// RestoreOn restores the default point as a cluster of these halted members.
	RestoreOn(masters []int)
	// SaveSurvivor types `restore survivor` for the directory of a halted member.
	SaveSurvivor(master int) Outcome
}

// incident is what is wrong with some masters, until the event heal.
type incident struct {
	faulty   []int
	repairs  []func()
	absent   int  // masters that are no members
	diverged bool // the faulty member runs with other data
	forked   bool // two clusters can claim the history
	// alone is set if data or members have changed. No further master fails then.
	alone bool
}

func (p *player) soundMasters() (all []int) {
	for i := range p.running {
		if !slices.Contains(p.faulty, i) {
			all = append(all, i)
		}
	}
	return all
}

// markFaulty has clients avoid some masters until they are repaired.
func (p *player) markFaulty(repair func(), masters ...int) {
	p.faulty = append(p.faulty, masters...)
	p.repairs = append(p.repairs, repair)
	p.network.Use(p.soundMasters()...)
}

// masterOf returns the master of an event. Without a number, it is the one that records.
func (p *player) masterOf(e Event) int {
	if e.N == 0 {
		return p.network.Recorder()
	}
	return (e.N - 1) % len(p.running)
}

// on directs clients and commands to one master for a while.
func (p *player) on(master int, do func()) {
	p.network.Use(master)
	do()
	p.network.Use(p.soundMasters()...)
}

// whileWriting keeps a client writing during an event, and tells the oracle what was acknowledged.
func (p *player) whileWriting(event func()) {
	stop := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			name := p.newName()
			p.site.Put("/"+name, name, 0)
			p.observe()
			select {
			case <-stop:
				return
			case <-time.After(300 * time.Millisecond):
			}
		}
	}()
	defer func() { <-stopped }()
	defer close(stop)
	event()
}

func (p *player) impair(e Event) {
	master := p.masterOf(e)
	if p.alone || slices.Contains(p.faulty, master) || len(p.faulty) >= len(p.running)/2 {
		p.skipped = true
		return
	}
	var repair func()
	p.markFaulty(func() { repair() }, master)
	p.whileWriting(func() { repair = p.network.Impair(Fault(e.kind()), master) })
	p.checkRecording()
}

// checkRecording demands that a new write reaches the store, while further ones follow it.
func (p *player) checkRecording() {
	p.putKeys(Event{})
	if !slices.ContainsFunc(p.soundMasters(), func(i int) bool { return p.running[i] }) {
		return
	}
	began := p.changed
	first := p.live.Revision
	waiting := map[int64]time.Time{first: began} // when each revision was acknowledged
	for len(waiting) > 0 {
		p.site.Wait(time.Second)
		p.dropStored(waiting)
		if time.Since(began) > patience {
			p.violated(Recorded, "revisions %v are not in the store", slices.Sorted(maps.Keys(waiting)))
			return
		}
		// A watch can outlast its fault for a while, so a benchmark goes on writing.
		if !waiting[first].IsZero() || p.life.Has("defaults") && time.Since(began) < time.Minute {
			p.putKeys(Event{})
			waiting[p.live.Revision] = p.changed
		}
	}
	p.checkFollowed()
}

// dropStored removes the revisions that a segment or a snapshot has, and notes how long they have waited.
func (p *player) dropStored(waiting map[int64]time.Time) {
	for _, key := range slices.Concat(p.objects("segment"), p.objects("manifest")) {
		stored := harmOf(key)
		for rev, acknowledged := range waiting {
			if stored.from <= rev && rev <= stored.to {
				p.longestWait = max(p.longestWait, time.Since(acknowledged))
				delete(waiting, rev)
			}
		}
	}
}

// checkFollowed demands the data and the members of the sound masters from a plain restore.
func (p *player) checkFollowed() {
	p.settle()
	p.eventually(Followed, func() string {
		got := p.fetch(Request{Way: Restore, On: Spare})
		showsBoth := strings.Count(got.Said, "members") >= 2
		members := len(p.running) - p.absent
		switch {
		case got.Exit == exitRefused && p.forked && showsBoth:
		case got.Exit != 0:
			return fmt.Sprintf("a plain restore exits with %d: %s", got.Exit, got.Said)
		case got.Data.digest() != p.live.digest():
			return fmt.Sprintf("a plain restore gives %v with %v, want %v", got.Point, got.Data, p.live)
		case got.Members != members:
			return fmt.Sprintf("a plain restore has %d members, want %d", got.Members, members)
		}
		return ""
	})
}

// backUpEverywhere types a backup on a sound master, and then on each of the others.
func (p *player) backUpEverywhere(Event) {
	p.typeCommand("backup", "create")
	if p.last.Exit != 0 {
		p.violated(Followed, "a sound master takes no backup: %s", p.last.Said)
	}
	for _, master := range p.faulty {
		p.on(master, func() {
			p.typeCommand("backup", "create")
			p.typeCommand("backup", "create", "--local")
		})
	}
	p.checkFollowed()
}

func (p *player) heal(Event) {
	for _, repair := range slices.Backward(p.repairs) {
		repair()
	}
	p.incident = incident{}
	p.network.Use(p.soundMasters()...)
	p.putKeys(Event{})
}

// reboot restarts a master, whose daemon comes up while its etcd is still down.
func (p *player) reboot(e Event) {
	master := p.masterOf(e)
	p.startDaemons(e)
	p.markFaulty(func() { p.network.BootMember(master) }, master)
	p.network.HaltMember(master)
	p.awaitFinding(master, "unreachable")
	p.endDaemons(Event{Verb: "stop", N: master + 1})
	p.startDaemons(e)
	p.awaitFinding(master, "unreachable")
	p.checkRecording()
}

func (p *player) awaitFinding(master int, kind string) {
	p.eventually(Expected, func() string {
		found := p.network.Findings(master)
		if hasKind(found, kind) {
			return ""
		}
		return fmt.Sprintf("the daemon reports no %s, but %v", kind, found)
	})
}

// loseSight takes the quorum, and then the last member, from the sight of a daemon.
func (p *player) loseSight(Event) {
	p.startDaemons(Event{})
	others := p.soundMasters()[1:]
	for _, master := range others {
		p.network.HaltMember(master)
	}
	lost := "quorum-lost"
	if p.life.needsPassword() { // etcd checks none without a quorum
		lost = "auth-refused"
	}
	p.awaitFinding(0, lost)
	resume := p.network.Impair("pause etcd", 0)
	p.awaitFinding(0, "no-answer")
	if !hasKind(p.network.Findings(0), lost) {
		p.violated(Unresolved, "%s has ended, although the other members are still down", lost)
	}
	resume()
	for _, master := range others {
		p.network.BootMember(master)
	}
	p.checkRecording()
}
