package lives

import "slices"

// Names of copies of the disks.
const (
	diskImage     = "image"
	beforeRestore = "before-restore"
)

// stockBump is what etcd's manual proposes.
const stockBump = 1_000_000_000

func (p *player) halt() {
	if !p.halted {
		p.site.Halt()
		p.halted = true
	}
}

func (p *player) boot() {
	if p.halted {
		p.site.Boot()
		p.halted = false
		p.observe()
	}
}

func (p *player) copyDisks(name string) {
	p.halt()
	p.site.CopyDisks(name)
	p.disks[name] = true
}

func (p *player) takeImage(Event) {
	p.copyDisks(diskImage)
	p.boot()
}

func (p *player) returnTo(name string) {
	if p.disks[name] {
		p.replaceData(func() { p.site.UseDisks(name) })
		delete(p.disks, name)
	}
}

// lastPoint returns the newest state that has reached the store, or may still reach it.
func (p *player) lastPoint() State {
	if p.hasDaemon() || p.unflushed || p.outage {
		return p.live
	}
	got := p.fetch(Request{Way: Get, On: Master})
	return State{Revision: got.Revision, Keys: got.Data.Keys}
}

// replaceData starts etcd on other data, without telling the product.
func (p *player) replaceData(change func()) {
	before := p.lastPoint()
	p.halt()
	change()
	p.boot()
	if before.newestValue() > p.live.newestValue() {
		p.promiseLastPoint(before)
	}
	p.broken, p.lostAt = false, before.Revision
	p.noteDoubt()
	p.mayBreak = true
	p.unmountedAt = min(p.unmountedAt, p.live.Revision)
	if p.keysLost > 0 {
		p.forks = append(p.forks, min(before.Revision, p.live.Revision))
	}
	p.noteUntrustedForks()
	clear(p.tried)
}

// noteUntrustedForks allows for a limit that the manual states: keys that do not trust each other can record
// two histories under the same revisions. That takes another master, or a second lost key on the only one.
func (p *player) noteUntrustedForks() {
	hasStrangers := len(p.running) > 1 || p.keysLost > 1
	if hasStrangers && len(p.forks) > 0 {
		p.harmFrom(slices.Min(p.forks))
	}
}

// regrow does not try to make up for a bump.
func (p *player) regrow(e Event) {
	const most = 50
	if n := int(p.lostAt-p.live.Revision) + e.N; n > 0 && n <= most {
		p.putKeys(Event{N: n})
	}
}

func (p *player) restoreWithEtcdutl(e Event) {
	bump := int64(0)
	if e.Word == "bump" {
		bump = stockBump
	}
	if p.saved == "" {
		return
	}
	// After hours, or beside other histories, a bump may look like growth or like the return of one.
	evident := p.hasDaemon() && p.changed.IsZero() && !e.Hurried && !p.mayBreak && p.live.Revision < bump
	p.replaceData(func() { p.site.Etcdutl(p.saved, bump, e.Word == "token") })
	p.broken = evident
}

// losePage happens to a single member only: several do not lose the same write.
func (p *player) losePage(Event) {
	if len(p.running) > 1 {
		return
	}
	p.putKeys(Event{})
	p.settle()
	p.site.Save()
	p.replaceData(func() { p.site.EditDatabase(keepNewestRecord) })
	p.observePast() // etcd now gives other answers about its past, too
	p.harms = append(p.harms, harm{from: 1, to: p.live.Revision})
}

func (p *player) restore(e Event) {
	r := Request{Way: Restore, On: Master}
	if e.Word == "elsewhere" {
		r.On = Laptop
	}
	if e.N > 0 {
		r.Point = p.fetch(Request{Way: Get, On: r.On}).Point
		r.Revision = max(0, r.Revision-int64(e.N))
	}
	if e.Word == "unused" {
		p.last = p.fetch(r)
		return
	}
	p.halt()
	p.last = p.fetch(r)
	if p.last.Exit != 0 {
		p.boot()
		return
	}
	p.lastPoints = p.lastPoints[:min(p.seen, len(p.lastPoints))] // the others are an ordinary restore's past
	p.copyDisks(beforeRestore)
	p.site.UseDisks(Restored)
	p.boot()
	if p.live.digest() != p.last.Data.digest() {
		p.violated(Exact, "etcd serves %v from a database with %v", p.live, p.last.Data)
	}
	p.mayBreak, p.broken = p.mayBreak || r.On == Laptop, false
	p.noteDoubt()
}
