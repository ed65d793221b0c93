package session

import (
	"fmt"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/term"
)

// NotePoint reports which restore point is used, and what speaks against the point. A command that only reads
// names an ordinary point after its answer.
func (s *Session) NotePoint(prefix string, p point.Resolved) {
	line, cautions := prefix+s.describePoint(p), s.cautionsOf(p)
	if s.isRoutine(p) && s.Operation.Changes == ChangesNothing {
		s.footnotes = append(s.footnotes, line)
		return
	}
	s.noteAtOnce(line, cautions)
}

// noteAtOnce prints a line and its cautions before the answer, which a failure would withhold.
func (s *Session) noteAtOnce(line string, cautions []string) {
	s.noteFootnotes() // the first of two points must not follow the second
	s.Note("%s", line)
	for _, caution := range cautions {
		s.Note("%s", caution)
	}
}

// NoteUnusualPoint is NotePoint for a command whose answer names the point.
func (s *Session) NoteUnusualPoint(p point.Resolved) {
	if !s.isRoutine(p) {
		s.NotePoint("", p)
	}
}

// NoteLiveSide names the running cluster with which a point is compared, after the line about the point.
func (s *Session) NoteLiveSide(line string, cautions []string) {
	if len(s.footnotes) == 0 || len(cautions) > 0 {
		s.noteAtOnce(line, cautions)
		return
	}
	s.footnotes = append(s.footnotes, line)
}

func (s *Session) isRoutine(p point.Resolved) bool {
	return len(s.cautionsOf(p)) == 0 && !isOfOtherHistory(p) && !s.IsWide()
}

// isOfOtherHistory is false for the files of an imported directory, whose timelines are no cluster's.
func isOfOtherHistory(p point.Resolved) bool {
	return p.Current != object.Timeline{} && !object.IsArchive(p.Timeline)
}

func (s *Session) describePoint(p point.Resolved) string {
	switch {
	case s.IsWide(), p.File.Name != "", isOfOtherHistory(p):
		return p.String()
	case p.At.IsZero():
		return fmt.Sprintf("revision %d, from snapshot %s", p.Revision, p.Snapshot)
	}
	return fmt.Sprintf("revision %d, seen %s", p.Revision, term.Time(p.At))
}

func (s *Session) cautionsOf(p point.Resolved) (all []string) {
	if state := p.Signed.State; state != "" && (state != trust.Trusted || s.IsWide()) {
		all = append(all, fmt.Sprintf("signature of snapshot %s: %s", p.Snapshot, p.Signed))
	}
	if doubt := p.Doubt(); doubt != "" {
		all = append(all, doubt)
	}
	return append(all, p.Notes...)
}

func (s *Session) noteFootnotes() {
	for _, line := range s.footnotes {
		s.Note("%s", line)
	}
	s.footnotes = nil
}
