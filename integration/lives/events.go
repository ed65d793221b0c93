package lives

import (
	"fmt"
	"regexp"
	"slices"
	"time"
)

// A need is a precondition of an event. etcd is started for it; without any other, it is skipped.
type need int

const (
	needsEtcd need = 1 << iota
	needsStore
	needsNetwork
	needsNoIncident
	needsAllMasters = needsNetwork | needsNoIncident
	needsBoth       = needsEtcd | needsStore
)

type verb struct {
	needs need
	play  func(*player, Event)
}

// setting is read by the site, before the life begins.
var setting = verb{0, func(*player, Event) {}}

var verbs = map[string]verb{
	"three": setting, "unpinned": setting, "version": setting, "programs": setting,
	"five": setting, "network": setting, "defaults": setting,

	"put":          {needsEtcd, (*player).putKeys},
	"regrow":       {needsEtcd, (*player).regrow},
	"lease":        {needsEtcd, (*player).putKeys},
	"update":       {needsEtcd, (*player).changeKey},
	"delete":       {needsEtcd, (*player).changeKey},
	"revoke":       {needsEtcd, (*player).revokeLease},
	"user":         {needsEtcd, (*player).changeUser},
	"drop-user":    {needsEtcd, (*player).changeUser},
	"compact-etcd": {needsEtcd, (*player).compactEtcd},
	"save":         {needsEtcd, func(p *player, _ Event) { p.saved = p.site.Save() }},
	"restart-etcd": {0, func(p *player, _ Event) { p.halt(); p.boot() }},
	"halt-etcd":    {0, func(p *player, _ Event) { p.halt() }},

	"start":      {0, (*player).startDaemons},
	"stop":       {0, (*player).endDaemons},
	"kill":       {0, (*player).endDaemons},
	"lose-state": {0, (*player).endDaemons},
	"lose-key":   {0, (*player).endDaemons},
	"hours":      {0, (*player).passHours},

	"backup":      {needsBoth, typed("backup", "create")},
	"adopt":       {needsBoth, typed("backup", "create", "--adopt")},
	"verify":      {needsStore, typed("backup", "verify", "--all")},
	"accept-loss": {needsStore, typed("backup", "verify", "--accept-loss")},
	"upkeep":      {needsStore, (*player).upkeep},
	"copy":        {needsStore, typed("backup", "copy", "--to", "second")},
	"repair":      {needsStore, typed("backup", "copy", "--store", "second", "--to", "first")},
	"compact":     {needsStore, (*player).compactBackups},
	"import":      {needsStore, (*player).importFile},
	"prune":       {needsStore, (*player).prune},
	"rekey":       {needsStore, (*player).rekey},
	"move":        {needsStore, (*player).moveStore},

	"restore":   {needsStore, (*player).restore},
	"give-up":   {0, func(p *player, _ Event) { p.returnTo(beforeRestore) }},
	"image":     {0, (*player).takeImage},
	"rollback":  {0, func(p *player, _ Event) { p.returnTo(diskImage) }},
	"wipe":      {0, func(p *player, _ Event) { p.replaceData(p.site.Wipe) }},
	"etcdutl":   {0, (*player).restoreWithEtcdutl},
	"lose-page": {needsEtcd, (*player).losePage},

	"outage":      {0, (*player).setOutage},
	"outage-ends": {0, (*player).setOutage},
	"lose":        {needsStore, (*player).harmObject},
	"damage":      {needsStore, (*player).harmObject},
	"lose-store":  {needsStore, (*player).swapStore},
	"remount":     {needsStore, (*player).swapStore},

	"cut":        {needsNetwork, (*player).impair},
	"pause":      {needsNetwork, (*player).impair},
	"freeze":     {needsNetwork, (*player).impair},
	"late":       {needsNetwork, (*player).impair},
	"outdate":    {needsNetwork, (*player).impair},
	"diverge":    {needsAllMasters, (*player).diverge},
	"lead":       {needsNetwork, (*player).leadDiverged},
	"corrupt":    {needsNetwork, (*player).raiseCorrupt},
	"wipe-one":   {needsAllMasters, (*player).wipeOne},
	"wipe-most":  {needsAllMasters, (*player).wipeMost},
	"force":      {needsAllMasters, (*player).force},
	"leave-out":  {needsAllMasters, (*player).leaveOut},
	"remove":     {needsAllMasters, (*player).removeMember},
	"reboot":     {needsAllMasters, (*player).reboot},
	"lose-sight": {needsAllMasters, (*player).loseSight},
	"backups":    {needsNetwork, (*player).backUpEverywhere},
	"heal":       {needsNetwork, (*player).heal},

	"check":     {needsBoth, (*player).check},
	"mend":      {needsBoth, (*player).mend},
	"sweep":     {needsStore, (*player).sweep},
	"mark":      {needsBoth, (*player).markPresent},
	"expect":    {0, (*player).expect},
	"said":      {0, (*player).expectWord},
	"spooled":   {0, (*player).awaitSpool},
	"snapshots": {0, (*player).awaitSnapshots},
}

func typed(args ...string) func(*player, Event) {
	return func(p *player, _ Event) { p.typeCommand(args...) }
}

func (p *player) newName() string {
	p.serial++
	return fmt.Sprintf("%03d", p.serial)
}

func (p *player) putKeys(e Event) {
	for range max(1, e.N) {
		name, lease := p.newName(), int64(0)
		if e.Verb == "lease" {
			lease = p.serial
		}
		p.site.Put("/"+name, name, lease)
		p.observe()
	}
}

func (p *player) changeKey(e Event) {
	if len(p.live.Keys) == 0 {
		return
	}
	key := string(p.live.Keys[e.N%len(p.live.Keys)].Key)
	if e.Verb == "delete" {
		p.site.Delete(key)
	} else {
		p.site.Put(key, p.newName(), 0)
	}
	p.observe()
}

func (p *player) revokeLease(Event) {
	for _, kv := range p.live.Keys {
		if kv.Lease != 0 {
			p.site.Revoke(kv.Lease)
			p.observe()
			return
		}
	}
}

func (p *player) changeUser(e Event) {
	if e.Verb == "user" {
		p.site.SetUser("u"+p.newName(), true)
	} else if len(p.live.Users) > 0 {
		p.site.SetUser(p.live.Users[0], false)
	}
	p.observe()
}

func (p *player) compactEtcd(e Event) {
	if rev := p.live.Revision - int64(e.N); rev > 1 {
		p.site.Compact(rev)
		p.noteDoubt()
	}
}

func (p *player) startDaemons(Event) {
	for i, runs := range p.running {
		if !runs {
			p.site.Start(i)
			p.running[i], p.changed = true, time.Now()
		}
	}
}

func (p *player) endDaemons(e Event) {
	p.unflushed = p.unflushed || p.hasDaemon() && !p.changed.IsZero()
	for i, runs := range p.running {
		if e.N > 0 && i != (e.N-1)%len(p.running) {
			continue
		}
		if runs {
			p.site.Stop(i, e.Verb != "stop")
			p.running[i], p.changed = false, time.Now()
		}
		withKey := e.Verb == "lose-key"
		if withKey || e.Verb == "lose-state" {
			p.site.LoseState(i, withKey)
		}
		if withKey {
			p.keysLost++
			p.mayBreak = true
			p.noteUntrustedForks()
			p.forgetBreaks()
		}
	}
}

func (p *player) passHours(e Event) {
	ran, d := p.hasDaemon(), time.Duration(e.N)*time.Hour
	p.endDaemons(Event{Verb: "stop"})
	p.site.Age(d)
	p.age += d
	if ran {
		p.startDaemons(e)
	}
}

func (p *player) compactBackups(Event) {
	p.offline = true
	p.typeCommand("backup", "compact")
}

func (p *player) importFile(Event) {
	if p.saved != "" {
		p.typeCommand("backup", "create", "--from-file", p.saved)
	}
}

func (p *player) rekey(Event) {
	p.last = p.site.Rekey()
	p.logf("rekey: exit %d: %s", p.last.Exit, p.last.Said)
	p.rekeyed, p.changed = p.last.Exit == 0, time.Now()
}

func (p *player) moveStore(Event) {
	if p.rekeyed {
		p.last = p.site.Move()
		p.logf("rekey: exit %d: %s", p.last.Exit, p.last.Said)
		p.rekeyed, p.unmounted, p.changed = false, false, time.Now()
		clear(p.tried)
	}
}

func (p *player) setOutage(e Event) {
	if out := e.Verb == "outage"; out != p.outage {
		p.site.SetOutage(out)
		p.outage, p.changed = out, time.Now()
	}
}

var objectKinds = map[string]*regexp.Regexp{
	"manifest":   regexp.MustCompile(`/snapshots/.*\.json$`),
	"snapshot":   regexp.MustCompile(`/snapshots/.*\.db\.`),
	"segment":    regexp.MustCompile(`/changes/.*\.chg\.`),
	"successor":  regexp.MustCompile(`/successors/`),
	"repository": regexp.MustCompile(`/repository\.json$`),
	"any":        regexp.MustCompile(`.`),
}

func (p *player) objects(kind string) []string {
	other := func(key string) bool { return !objectKinds[kind].MatchString(key) }
	return slices.DeleteFunc(p.site.Objects(), other)
}

func (p *player) harmObject(e Event) {
	all := p.objects(e.Word)
	if len(all) == 0 {
		return
	}
	key := all[(e.N%len(all)+len(all))%len(all)]
	p.logf("%s %s", e.Verb, key)
	if e.Verb == "lose" {
		p.site.Lose(key)
	} else {
		p.site.Damage(key)
	}
	p.harms = append(p.harms, harmOf(key))
	p.mayBreak = p.mayBreak || !objectKinds["segment"].MatchString(key) // it may have explained a timeline
	p.forgetBreaks()
}

// firstUnstored returns the revision from which a recorder would write to another store. If it is behind,
// that includes its report of a gap.
func (p *player) firstUnstored() int64 {
	var stored int64
	for _, key := range p.objects("segment") {
		if last := harmOf(key).to; last <= p.live.Revision {
			stored = max(stored, last)
		}
	}
	if stored == 0 {
		return p.live.Revision
	}
	return min(stored+1, p.live.Revision)
}

func (p *player) swapStore(e Event) {
	switch {
	case e.Verb == "lose-store":
		p.unmountedAt = p.firstUnstored()
		p.site.Unmount()
	case p.unmounted:
		p.site.Remount()
		// What went into the mount point is lost.
		p.harms = append(p.harms, harm{from: p.unmountedAt, to: slices.Max(p.revisions())})
	default:
		return
	}
	p.unmounted, p.mayBreak = e.Verb == "lose-store", true
	p.forgetBreaks()
}
