package command

import (
	"fmt"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/term"
)

// NotePoint reports which restore point is used, and what speaks against the point. A command that only reads
// names an ordinary point after its answer.
func (c *Call) NotePoint(prefix string, p point.Resolved) {
	line, cautions := prefix+c.describePoint(p), c.cautionsOf(p)
	if c.isRoutine(p) && c.spec.Changes == ChangesNothing {
		c.footnotes = append(c.footnotes, line)
		return
	}
	c.noteAtOnce(line, cautions)
}

// noteAtOnce prints a line and its cautions before the answer, which a failure would withhold.
func (c *Call) noteAtOnce(line string, cautions []string) {
	c.noteFootnotes() // the first of two points must not follow the second
	c.Note("%s", line)
	for _, caution := range cautions {
		c.Note("%s", caution)
	}
}

// NoteUnusualPoint is NotePoint for a command whose answer names the point.
func (c *Call) NoteUnusualPoint(p point.Resolved) {
	if !c.isRoutine(p) {
		c.NotePoint("", p)
	}
}

// NoteLiveSide names the running cluster with which a point is compared, after the line about the point.
func (c *Call) NoteLiveSide(line string, cautions []string) {
	if len(c.footnotes) == 0 || len(cautions) > 0 {
		c.noteAtOnce(line, cautions)
		return
	}
	c.footnotes = append(c.footnotes, line)
}

func (c *Call) isRoutine(p point.Resolved) bool {
	return len(c.cautionsOf(p)) == 0 && !isOfOtherHistory(p) && !c.IsWide()
}

// isOfOtherHistory is false for the files of an imported directory, whose timelines are no cluster's.
func isOfOtherHistory(p point.Resolved) bool {
	return p.Current != object.Timeline{} && !object.IsArchive(p.Timeline)
}

func (c *Call) describePoint(p point.Resolved) string {
	switch {
	case c.IsWide(), p.File.Name != "", isOfOtherHistory(p):
		return p.String()
	case p.At.IsZero():
		return fmt.Sprintf("revision %d, from snapshot %s", p.Revision, p.Snapshot)
	}
	return fmt.Sprintf("revision %d, seen %s", p.Revision, term.Time(p.At))
}

func (c *Call) cautionsOf(p point.Resolved) (all []string) {
	if state := p.Signed.State; state != "" && (state != trust.Trusted || c.IsWide()) {
		all = append(all, fmt.Sprintf("signature of snapshot %s: %s", p.Snapshot, p.Signed))
	}
	if doubt := p.Doubt(); doubt != "" {
		all = append(all, doubt)
	}
	return append(all, p.Notes...)
}

func (c *Call) noteFootnotes() {
	for _, line := range c.footnotes {
		c.Note("%s", line)
	}
	c.footnotes = nil
}
