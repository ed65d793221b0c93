package command

import (
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/term"
	"etcd-steward/restore/drill"
)

// DefaultRows is how many rows a list has without --last or --all: as many as a person reads.
const DefaultRows = 50

// LastVerified returns the level and the age of the last verification. Without one, it returns c.
func LastVerified(v *coord.Verification, c object.Confirmation, now time.Time) string {
	switch {
	case v == nil:
		return c.String()
	case v.OK:
		return fmt.Sprintf("%s, %s ago", v.Level, term.Age(now.Sub(v.At)))
	}
	return fmt.Sprintf("FAILED %s ago", term.Age(now.Sub(v.At)))
}

// VerificationWithDrills counts a drill that has restored the backup as a deep verification.
func VerificationWithDrills(b verify.Backup, drills []coord.Drill) *coord.Verification {
	v := b.Verified
	for _, d := range drills {
		isBetter := v == nil || (v.OK && (v.Level != coord.LevelDeep || d.At.After(v.At)))
		if d.OK && d.Snapshot == b.ID && isBetter {
			v = &coord.Verification{Level: coord.LevelDeep, OK: true, At: d.At}
		}
	}
	return v
}

// LogVerifyLevel returns the level of backups that takes the same command as a level of the change log.
func LogVerifyLevel(level string) string {
	switch level {
	case coord.LevelContent:
		return coord.LevelDatabase
	case coord.LevelRebuilt, coord.LevelProven:
		return coord.LevelDeep
	}
	return level
}

// LogVerifyReach says how far each level reaches in a change log that ends at a revision: "deep to 6, bytes".
func LogVerifyReach(reach []verify.Reach, end object.Revision) string {
	var merged []verify.Reach
	for _, r := range reach {
		r.Level = LogVerifyLevel(r.Level)
		if n := len(merged); n > 0 && merged[n-1].Level == r.Level {
			merged = merged[:n-1]
		}
		merged = append(merged, r)
	}
	return strings.Join(verify.ReachWords(merged, end), ", ")
}

// DrillsLine says when a restore was last proven.
func DrillsLine(p *term.Page, drills []coord.Drill, now time.Time) {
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
