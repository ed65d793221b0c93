package survivor

import (
	"fmt"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
