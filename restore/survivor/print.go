package survivor

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Print prints the directories and what they prove.
func (v Verdict) Print(page *term.Page) {
	page.Table(v.table())
	if v.Best().Damage != "" { // no directory is of use, so there is nothing to prove
		return
	}
	page.Line("")
	salvaged := slices.IndexFunc(v.Ranked, func(d *Directory) bool { return d.Salvage != nil })
	if salvaged >= 0 {
		v.printSalvage(page, v.Ranked[salvaged])
	}
	best := v.Best()
	if !best.isHarmed() && !best.fromStart {
		printWrapped(page, "%s", best.checked())
	}
	if v.Complete && !best.isHarmed() {
		printWrapped(page, "%s", v.Proof())
	} else {
		printWarning(page, term.Unlabelled, "%s", v.Proof())
	}
	if v.Voters > 0 && len(v.Running) >= v.Quorum {
		printWarning(page, term.Unlabelled, "THE QUORUM IS NOT LOST: etcd runs on %s, and may have newer data.", strings.Join(v.Running, ", "))
	}
	if v.Outrun > 0 {
		printWarning(page, term.Unlabelled, "THE RUNNING MEMBERS LACK AT LEAST %d WRITES: they are at revision %d, and %s at %d. "+
			"What they have taken since they lost their data is not in it.",
			best.Info.Revision-v.Outrun, v.Outrun, best.Path, best.Info.Revision)
	}
	if n := v.lacking(); n > 0 && v.Voters > 1 && !best.isHarmed() {
		page.Line("To rule that out, add %s that can still be read: %s",
			term.Counted(n, "data directory", "data directories"), v.commandWith("DIR"))
	}
}

// commandWith returns the command that examines the usable sources again, and a further one.
func (v Verdict) commandWith(placeholder string) hint.Text {
	var words []string
	add := func(path string) {
		if !slices.Contains(words, path) {
			words = append(words, "--from", path)
		}
	}
	for _, d := range v.Ranked {
		if d.Damage == "" || d.goesBeyond(v.Best()) { // the further source may be a database for that log
			add(d.Path)
		}
		// A snapshot that stands in has no row of its own. One from the store is found again.
		if slices.ContainsFunc(v.sources, func(s Source) bool { return s.Path == d.Base }) {
			add(d.Base)
		}
	}
	words = append(words, "--from", placeholder)
	if v.otherFlags != nil {
		words = append(words, v.otherFlags()...)
	}
	return hint.F("{steward restore survivor %s}", words)
}

// table has a row for each directory, and its faults as notes.
func (v Verdict) table() *term.Table {
	t := term.NewTable("member", "last entry", "revision", "state", "directory")
	for _, d := range v.Ranked {
		switch {
		case d.Damage != "":
			t.Row(d.label(), "", "", d.state(), d.Path)
		case d.Flaw != "":
			t.Row(d.label(), d.Applied, d.Info.Revision, d.state(), d.Path)
		default:
			revision := fmt.Sprint(d.Info.Revision)
			if d.isOfSnapshot() {
				revision = "" // only a replay of the log tells the member's
			}
			t.Row(d.label(), d.Last, revision, d.state(), d.Path)
			if d.Obstacle != "" && d.intact() {
				t.Note(d.Path, d.Obstacle+"; the log can be replayed")
			}
			if d.Archived && v.Voters > 1 {
				t.Note(d.Path, "an archive may be older than the member's last state, and proves nothing")
			}
		}
		if d.stale {
			t.Note(d.Path, "it is sound, but lacks the last writes of the salvage; to use it, pass it alone")
		}
		if d.Salvage == nil && !v.Best().isHarmed() && d.goesBeyond(v.Best()) {
			t.Note(d.Path, "ITS LOG GOES FURTHER than the result, and could not be applied")
		}
		faults := []string{d.Flaw + d.Damage, d.Doubt, d.LogDamage, d.Unsalvaged}
		for _, note := range append(faults, d.Unused...) {
			t.Note(d.Path, note)
		}
	}
	return t
}

func (d *Directory) state() string {
	switch {
	case d.Damage != "":
		return "unusable"
	case d.Salvage != nil:
		return "salvaged"
	case d.Doubt != "":
		return "damaged"
	case d.Flaw != "":
		return "database only"
	case d.LogDamage != "":
		return "part of the log"
	case d.Obstacle != "":
		return "recoverable"
	}
	return "intact"
}

// mostShown bounds the entries that are printed; -o json has all.
const mostShown = 20

// Print prints the result.
func (r Result) Print(page *term.Page) {
	r.Verdict.Print(page)
	if r.Missing != "" {
		page.Line("")
		printWarning(page, "Note: ", "%s.", r.Missing)
	}
	if len(r.Ranked) > 0 && r.Best().V2Keys {
		page.Line("")
		printWarning(page, term.Loud, "the snapshot lacks the KEYS OF THE v2 API in %s.", r.Best().Path)
	}
	if n := len(r.Kept); n > 0 {
		page.Line("")
		printWarning(page, term.Unlabelled, "Kept, but perhaps never acknowledged: %s.", term.Counted(n, "entry", "entries"))
		for _, e := range r.Kept[max(0, n-mostShown):] {
			page.Line("  %s", e)
		}
		if n > mostShown {
			page.Line("  (the last %d of them; -o json lists all)", mostShown)
		}
	}
	page.Line("")
	page.Fields(
		"Snapshot", r.File,
		"Revision", fmt.Sprintf("%d, HashKV %08x", r.Info.Revision, r.Info.HashKV),
		"Keys", term.Count(r.Info.Keys), "Size", term.Bytes(r.Info.Size),
	)
}

// Print prints the comparison, if there is one.
func (h *History) Print(page *term.Page) {
	if h == nil {
		return
	}
	page.Line("")
	if h.Stored > 0 {
		page.Line("The store ends at revision %d, the survivor at %d.", h.Stored, h.Survived)
	}
	var text string
	switch {
	case h.Relation == Forked:
		text = "THE HISTORIES HAVE FORKED: %s. They are never merged, and the longer one need not be the " +
			"right one."
	case h.Relation == Unproven:
		text = "Store and survivor are not proven to be one history: %s."
	case h.Winner == Store:
		text = "They are one history: %s. The store goes further."
	default:
		text = "They are one history: %s. The survivor has every stored write."
	}
	if h.Relation == Forked || h.Relation == Unproven {
		printWarning(page, term.Unlabelled, text, h.Reason)
	} else {
		printWrapped(page, text, h.Reason)
	}
	if !h.Hint.IsZero() {
		printWrapped(page, "To compare them: %s", h.Hint)
	}
}

func printWrapped(page *term.Page, format string, a ...any) {
	for _, line := range term.Wrap(fmt.Sprintf(format, a...), 80) {
		page.Line("%s", line)
	}
}

func printWarning(page *term.Page, label term.Label, format string, a ...any) {
	for _, text := range page.NewWarnings(fmt.Sprintf(format, a...)) {
		printWrapped(page, "%s%s", label, text)
	}
}

// PrintInPlace prints the directory, and what [InPlace.Run] does with it.
func (v Verdict) PrintInPlace(page *term.Page) {
	d := v.Best()
	page.Fields("Directory", d.Path, "Member", d.label()+", the only one", "Last entry", d.Last.String(),
		"Revision", fmt.Sprint(d.Info.Revision))
	page.Line("")
	page.Line("1. Replace the directory by a copy with its whole log committed; keep the old.")
	page.Line("2. Start etcd with force-new-cluster, and check it.")
	page.Line("3. Stop it, remove the flag, and start it as configured.")
	page.Line("")
	printWarning(page, term.Unlabelled, "The cluster keeps its ID and its revision. If clients have seen later revisions, "+
		"restart all of them afterwards.")
}

// printSalvage says what a salvage is made of, what is uncertain about it, and what else a person can choose.
func (v Verdict) printSalvage(page *term.Page, d *Directory) {
	s := d.Salvage
	sources := fmt.Sprintf("%s from its pages, %s from its log", term.Count(s.FromPages), term.Count(s.FromLog))
	if d.Base != "" {
		sources += fmt.Sprintf(", %s from %s", term.Count(s.FromSnapshot), d.Base)
	}
	printWrapped(page, "The salvage of %s has %s at revision %d: %s.", d.Path,
		term.Counted(int(d.Info.Keys), "key", "keys"), d.Info.Revision, sources)
	doubts := s.Doubts()
	if d.missing() != "" {
		doubts = append(doubts, "The last writes may be missing, since the log is absent or damaged.")
	}
	if len(doubts) == 0 {
		page.Line("It lacks no revision, and no key is in doubt.")
	} else {
		page.Line("What is uncertain:")
	}
	for _, doubt := range doubts {
		marker := "-"
		for _, line := range term.Wrap(doubt, 76) {
			page.Line("  %s %s", marker, line)
			marker = " "
		}
	}
	page.Line("")
	if v.Best().Salvage == nil {
		way := `leave that out, and add --force "REASON"`
		if s.UsedSnapshot && d.Info.Revision > v.Best().Info.Revision {
			way = `add --force "REASON"`
		}
		printWrapped(page, "%s is used instead, %s. To use the salvage, %s.", v.Best().Path,
			lacks(int64(v.Best().Info.Revision), d), way)
		page.Line("")
	}
	if v.Stored == nil && len(v.Ranked) == 1 && d.Base == "" {
		page.Line("An older snapshot or another member's directory may give a better result:")
		page.Line("  %s", v.commandWith("PATH"))
		page.Line("")
	}
	if v.Stored != nil {
		printWrapped(page, "%s, %s. Nothing in it is uncertain. To restore that instead:", v.Stored,
			lacks(int64(v.Stored.Revision), d))
		page.Line("  %s", hint.F("{steward restore plan}"))
		page.Line("")
	}
}

// lacks compares a backup's revision with a salvage.
func lacks(revision int64, d *Directory) string {
	behind := int64(d.Info.Revision) - revision
	if behind <= 0 {
		return "which goes at least as far"
	}
	return "which lacks " + term.Counted(int(behind), "later revision", "later revisions")
}

// String implements fmt.Stringer.
func (p *StoredPoint) String() string {
	if p.Time.IsZero() {
		return fmt.Sprintf("The store has revision %d", p.Revision)
	}
	return fmt.Sprintf("The store has revision %d of %s", p.Revision, term.Time(p.Time))
}
