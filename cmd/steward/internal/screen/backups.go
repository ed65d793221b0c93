package screen

import (
	"fmt"
	"time"

	"etcd-steward/backup/repo/marks"
	"etcd-steward/cmd/internal/restore/drill"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
)

// ShownByDefault is how many rows a list has without --last or --all: as many as a person reads.
const ShownByDefault = 50

// LastVerified returns the level and the age of the last verification.
func LastVerified(v *marks.Verification, now time.Time) string {
	switch {
	case v == nil:
		return "never"
	case v.OK:
		return fmt.Sprintf("%s, %s ago", v.Level, term.Age(now.Sub(v.At)))
	}
	return fmt.Sprintf("FAILED %s ago", term.Age(now.Sub(v.At)))
}

// Repeated returns one field for each value, the first one with the name.
func Repeated(name string, values []string) (fields []string) {
	for _, v := range values {
		fields = append(fields, name, v)
		name = ""
	}
	return fields
}

// DrillsLine says when a restore was last proven.
func DrillsLine(p *term.Page, drills []marks.Drill, now time.Time) {
	if text := drill.Describe(drills, now); text != "" {
		p.Line("")
		p.Line("%s", text)
	}
}

// StandbyLine says how far the standby is, and when it was last proven.
func StandbyLine(p *term.Page, s *health.Standby, now time.Time) {
	if s == nil {
		return
	}
	p.Line("")
	switch {
	case s.Divergence != "":
		p.Line("Standby: DIVERGED: %s.", s.Divergence)
	case s.Revision == 0:
		p.Line("Standby: no database yet.")
	case s.Proven.IsZero():
		p.Line("Standby: revision %d, not proven yet.", s.Revision)
	default:
		p.Line("Standby: revision %d, proven %s ago (revision %d).", s.Revision, term.Age(now.Sub(s.Proven)),
			s.ProvenRevision)
	}
}
