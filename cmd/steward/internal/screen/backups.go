package screen

import (
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/restore/drill"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
)

// ShownByDefault is how many rows a list has without --last or --all: as many as a person reads.
const ShownByDefault = 50

// LastVerified returns the level and the age of the last verification. Without one, it returns c.
func LastVerified(v *marks.Verification, c manifest.Confirmation, now time.Time) string {
	switch {
	case v == nil:
		return c.String()
	case v.OK:
		return fmt.Sprintf("%s, %s ago", v.Level, term.Age(now.Sub(v.At)))
	}
	return fmt.Sprintf("FAILED %s ago", term.Age(now.Sub(v.At)))
}

// WithDrills counts a drill that has restored the backup as a deep verification.
func WithDrills(b verify.Backup, drills []marks.Drill) *marks.Verification {
	v := b.Verified
	for _, d := range drills {
		isBetter := v == nil || (v.OK && (v.Level != marks.LevelDeep || d.At.After(v.At)))
		if d.OK && d.Snapshot == b.ID && isBetter {
			v = &marks.Verification{Level: marks.LevelDeep, OK: true, At: d.At}
		}
	}
	return v
}

// LogLevel returns the level of backups that takes the same command as a level of the change log.
func LogLevel(level string) string {
	switch level {
	case marks.LevelContent:
		return marks.LevelDatabase
	case marks.LevelRebuilt, marks.LevelProven:
		return marks.LevelDeep
	}
	return level
}

// LogReach says how far each level reaches in a change log that ends at a revision: "deep to 6, bytes".
func LogReach(reach []verify.Reach, end object.Revision) string {
	var merged []verify.Reach
	for _, r := range reach {
		r.Level = LogLevel(r.Level)
		if n := len(merged); n > 0 && merged[n-1].Level == r.Level {
			merged = merged[:n-1]
		}
		merged = append(merged, r)
	}
	return strings.Join(verify.ReachWords(merged, end), ", ")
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
		p.Line("Standby: it has ANOTHER HISTORY than the members: %s.", s.Divergence)
	case s.Revision == 0:
		p.Line("Standby: no database yet.")
	case s.Proven.IsZero():
		p.Line("Standby: revision %d, not verified yet.", s.Revision)
	default:
		p.Line("Standby: revision %d, verified %s ago (revision %d).", s.Revision, term.Age(now.Sub(s.Proven)),
			s.ProvenRevision)
	}
}
