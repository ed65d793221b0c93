package command

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/drill"
)

// FindingTitle returns the first line of a finding.
func FindingTitle(f health.Finding) string {
	who, sure := "", ""
	if f.Member != "" {
		who = f.Member + ": "
	}
	if f.Confidence != health.Certain {
		sure = " (" + string(f.Confidence) + ")"
	}
	return fmt.Sprintf("%-8s  %s%s%s [%s]", strings.ToUpper(f.Severity.String()), who, f.Text, sure, f.Kind)
}

// PrintFindings prints findings, each after an empty line. Those with one cause share the block of the first.
func PrintFindings(p *term.Page, all []health.Finding) {
	for _, group := range GroupByCause(all) {
		f := group[0]
		f.Severity = health.Worst(group)
		p.Line("")
		p.Line("%s", FindingTitle(f))
		printEvidence(p, f)
		isExplained := slices.ContainsFunc(group, func(f health.Finding) bool { return f.Kind != "job-failing" })
		for _, other := range group[1:] {
			if p.Wide || !isExplained || other.Kind != "job-failing" {
				printSymptom(p, other)
			}
		}
		PrintNextSteps(p, f.Next)
	}
}

// GroupByCause groups the findings that have one cause, and keeps their order.
func GroupByCause(all []health.Finding) (groups [][]health.Finding) {
	for _, f := range all {
		i := slices.IndexFunc(groups, func(g []health.Finding) bool { return causeOf(g[0]) == causeOf(f) })
		if i < 0 || causeOf(f) == "" {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], f)
	}
	return groups
}

const slowDisk = "slow disk"

func causeOf(f health.Finding) health.Cause {
	if f.Cause == "" && (f.Kind == "slow-fsync" || f.Kind == "slow-commit") {
		return slowDisk
	}
	return f.Cause
}

func printSymptom(p *term.Page, f health.Finding) {
	p.Line("          %s: %s", strings.TrimSpace("also "+f.Member), strings.TrimPrefix(f.Text, slowDisk+": "))
}

// PrintFindingDetails prints the evidence and the next steps.
func PrintFindingDetails(p *term.Page, f health.Finding) {
	printEvidence(p, f)
	PrintNextSteps(p, f.Next)
}

func printEvidence(p *term.Page, f health.Finding) {
	if f.Evidence == "" {
		return
	}
	lines := []string{f.Evidence}
	if f.Kind == health.HistoryBreak || f.Kind == health.SplitBrain || f.Kind == health.SetAside {
		lines = strings.Split(f.Evidence, "; ") // the sides or paths, one below the other
	}
	for _, line := range lines {
		p.Line("          %s", line)
	}
}

const (
	stepColumns = 62 // of a page of 80
	stepMargins = 18 // "next:" before a step, and a backslash after it
)

// PrintNextSteps prints the steps after a finding. A command that needs several lines can be pasted.
func PrintNextSteps(p *term.Page, next hint.Text) {
	columns := stepColumns
	switch {
	case p.Wide && p.Width > 2*stepMargins:
		columns = p.Width - stepMargins
	case p.Wide:
		columns = len(next.String())
	case p.Width > 2*stepMargins:
		columns = min(columns, p.Width-stepMargins)
	}
	label := "next:"
	for _, step := range next.Steps() {
		text := step.Text()
		for _, line := range term.Continue(text.String(), columns, text.Whole()...) {
			p.Verbatim(fmt.Sprintf("          %-5s %s", label, term.Clean(line)))
			label = ""
		}
	}
}

// WatchTitle returns the title of a live screen.
func WatchTitle(at time.Time, every time.Duration) string {
	return fmt.Sprintf("%s  every %v", term.Time(at), every)
}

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
