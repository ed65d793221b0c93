package command

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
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
