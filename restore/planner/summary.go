package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
)

const screenWidth = 80

// A summary is what a person must read before a restore. It ends with the warnings, which are never cut.
type summary struct{ page *term.Page }

// paragraph keeps each command on one line, since people copy it. A plan stores its warnings as text.
func (s summary) paragraph(label, indent, text string) {
	line, empty := label, true
	for _, word := range term.Words(text, hint.Plain(text).Whole()...) {
		if !empty && utf8.RuneCountInString(line+word) > screenWidth {
			s.page.Line("%s", line)
			line = indent
		}
		line, empty = line+word+" ", false
	}
	if !empty {
		s.page.Line("%s", line)
	}
}

func (s summary) field(name, text string) {
	label := fmt.Sprintf("%-11s", name+":")
	s.paragraph(label, strings.Repeat(" ", len(label)), text)
}

func (s summary) end(warnings []string) {
	s.field("Details", "add -o wide")
	if warnings = s.page.NewWarnings(warnings...); len(warnings) > 0 {
		s.page.Line("")
	}
	for _, text := range warnings {
		s.paragraph(string(term.Labelled), "  ", text)
	}
}

func dated(t time.Time) string {
	return fmt.Sprintf("%s (%s ago)", term.Time(t), term.Age(time.Since(t)))
}

// backup shows a restore point of a repository.
func (s summary) backup(p *restore.Plan) {
	at, from := p.Located(), "backup "+string(p.Source.ID)
	when := ", as of " + dated(at.AsOf)
	if at.Rebuilt() {
		from += " of " + term.Time(p.Source.Taken) + " and the change log"
	}
	if at.MayBeEarlier() {
		when += " or earlier"
	}
	if at.AsOf.IsZero() {
		when = ", imported " + dated(p.Source.Taken)
	}
	s.field("Restore", fmt.Sprintf("revision %d%s", p.Revision, when))
	s.field("From", fmt.Sprintf("%s in %s; signed by: %s", from, p.Source.Where, p.Source.Point.Signed))
}

func (s summary) machines(b cluster.Basis, own string) {
	var names, kits []string
	for _, party := range b.Parties() {
		if k, offered := b.Kits[party]; offered {
			kits = append(kits, fmt.Sprintf("%s gets those of %s", party, k.Host))
		}
		if party == own {
			party += " (this one)"
		}
		names = append(names, party)
	}
	for _, m := range b.Grow {
		names = append(names, "later "+m.Name)
	}
	s.field("Machines", strings.Join(names, ", "))
	if kits != nil {
		s.field("Node kits", "if a machine lacks its certificates and configuration, "+strings.Join(kits, ", "))
	}
}

// laterWrites is the loss if nothing has counted it.
func laterWrites(p *restore.Plan) string {
	if at := p.Located(); at != nil && at.Top > at.Revision {
		return LaterWrites(int64(at.Top - at.Revision))
	}
	return "every write after this point"
}

// LaterWrites describes a loss of which only the number of revisions is known.
func LaterWrites(revisions int64) string {
	return term.Counted(int(revisions), "recorded revision", "recorded revisions") +
		" after this point, and any later write"
}

// Summarize shows the restore point, the loss, the machines and the warnings. lost may be "".
func (r *Restoration) Summarize(page *term.Page, lost string) {
	s, notes := summary{page}, r.point.Warnings()
	if r.ExpectsNewMachines { // steward recover has this machine join the roster, which accepts the restore
		notes = slices.DeleteFunc(notes, func(n string) bool { return n == restore.OutsiderWarning })
	}
	if from := r.justImported(); from != "" {
		// The repository's notes say only that it is an imported file.
		notes = slices.DeleteFunc(notes, func(n string) bool { return slices.Contains(r.Located().Notes, n) })
		s.field("Restore", fmt.Sprintf("revision %d, with %s", r.point.Revision,
			term.Counted(int(r.point.Source.Keys), "key", "keys")))
		s.field("From", from)
	} else {
		s.backup(r.point)
	}
	s.field("Lost", cmp.Or(lost, laterWrites(r.point)))
	s.machines(r.basis, r.basis.Parties()[0])
	stopped := "etcd"
	if len(r.site.Machine.Part("kube-apiserver")) > 0 {
		stopped = "the control plane"
	}
	s.field("Steps", "stop "+stopped+", rename the old data, start a new cluster")
	s.end(append(notes, r.warnings...))
}

// justImported describes the restore point if this command has stored it; else it returns "".
func (r *Restoration) justImported() string {
	switch {
	case r.options.File != nil:
		return r.options.File.String()
	case r.options.OfSurvivor:
		return "the survivor's data, stored as backup " + string(r.point.Source.ID)
	}
	return ""
}

// SummarizePart is Summarize on the other masters, which know only the plan.
func SummarizePart(page *term.Page, p *plan.Plan, b cluster.Basis, party string) {
	s := summary{page}
	s.field("Restore", fmt.Sprintf("revision %d, from backup %s", int64(b.NewRevision)-b.Bump, b.Snapshot))
	s.field("Planned", fmt.Sprintf("on %s, %s: %s", p.MadeBy, dated(p.Made), p.Title))
	s.field("Lost", "every write after this point")
	s.machines(b, party)
	s.field("Steps", "once all are ready: stop, rename the old data, start a new cluster")
	s.end(p.Warnings)
}

// SummarizeMember returns the page before the question of a restore into one directory.
func SummarizeMember(p *restore.Plan) func(*term.Page) {
	return func(page *term.Page) {
		if page.Wide {
			p.Print(page)
			return
		}
		s := summary{page}
		if p.Located() != nil {
			s.backup(p)
		} else {
			s.field("Restore", (&File{Name: p.Source.Where, Time: p.Source.Taken, Origin: p.Source.Origin}).String())
		}
		s.field("Lost", laterWrites(p))
		s.field("Into", p.DataDir)
		s.field("WAL", p.WALDir)
		s.field("Member", p.Name+" of "+strings.ReplaceAll(p.InitialCluster, ",", ", "))
		if len(p.Leftovers) > 0 {
			s.field("Removed", strings.Join(p.Leftovers, ", ")+", left by an interrupted restore")
		}
		s.end(p.Warnings())
	}
}

// Print shows the restore point, the result of the trial, and what follows the plan.
func (r *Restoration) Print(page *term.Page) {
	if f := r.options.File; f != nil {
		page.Line("Imported from %s.", f)
	}
	restore.PrintCluster(r.point, page)
	for _, line := range r.drills {
		page.Line("%s", line)
	}
	if t := r.basis.Trial; t != nil {
		page.Line("")
		page.Line("Trial: rebuilt in %s with HashKV %08x; a temporary etcd (%s, for the trial only) started in %s.",
			term.Seconds(t.RebuildSeconds), t.Built.HashKV, t.Etcd, term.Seconds(t.BootSeconds))
		if len(t.MasterLeases) > 0 {
			page.Line("Leases of API servers that will be deleted: %s", strings.Join(t.MasterLeases, ", "))
		}
	}
	for _, m := range r.basis.Grow {
		page.Line("Afterwards: %s", AddCommand(m))
	}
}

// AddCommand returns the command that adds a member which the restore has left out.
func AddCommand(m cluster.Member) hint.Text {
	return hint.F("{steward member add %s %s}", m.Name, m.PeerURLs[0])
}

// PrintOfferedKits shows whose files a restore writes as root to each empty machine.
func PrintOfferedKits(page *term.Page, p *plan.Plan) {
	b, err := cluster.BasisOf(p)
	if err != nil || len(b.Kits) == 0 {
		return
	}
	t := term.NewTable("party", "host", "id", "taken")
	for _, party := range b.Parties() {
		if k, offered := b.Kits[party]; offered {
			t.Row(party, k.Host, k.ID, term.Time(k.ID.Time()))
		}
	}
	page.Line("")
	page.Line("Node kits for empty masters:")
	page.Table(t)
}

// consentFile is in the state directory. One is enough, since a cluster has one open plan.
const consentFile = "consent.json"

// A Consent is the situation in which a person has agreed to the last restore that was planned here.
type Consent struct {
	Plan string `json:"plan"`
	// Revision is etcd's at that moment; 0 if it is unknown.
	Revision int64 `json:"revision"`
	// Point has the flags that named the restore point.
	Point string `json:"point,omitempty"`
}

// KeepConsent only warns of an error. Without the file, all writes after the restore point count as new.
func (r *Restoration) KeepConsent(p *plan.Plan, point string) {
	c := Consent{Plan: p.ID, Revision: int64(r.present.revision), Point: point}
	err := atomicfile.WriteState(r.StateDir, consentFile, c)
	if err != nil {
		term.Warn(r.Note, "%v", err)
	}
}

// ReadConsent returns the zero value unless a plan was confirmed on this machine.
func ReadConsent(stateDir, id string) Consent {
	c, err := atomicfile.ReadState[Consent](stateDir, consentFile)
	if err != nil || c.Plan != id {
		return Consent{}
	}
	return c
}
