package page

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/term"
)

// Limits of the lists of one cluster.
const (
	maxFindings     = 20
	maxMembers      = 15
	maxSteps        = 60
	maxChecks       = 5
	maxCertificates = 12
	maxRanges       = 25
	maxSnapshots    = 5
	maxKept         = 10
	maxFiles        = 3
	maxJobs         = 25
)

// maxFleet limits the rows of a fleet.
const maxFleet = 100

// view is a Model with everything computed that the template needs.
type view struct {
	Model
	Title string
	Icon  template.URL
	Parts []clusterView

	FleetRows limited[FleetRow]
	Wanting   int // clusters of the fleet that need attention
}

type clusterView struct {
	Cluster
	Now      time.Time
	Anchor   string
	Prefix   string // of commands: it selects the cluster if there are several
	Level    Level
	Verdict  string
	Estimate *Check // the check by which a restore is estimated

	Found     limited[findingView]
	Members   limited[Member]
	Steps     limited[Step]
	StepsDone int
	Expiring  limited[certificateView]
	Checks    []Check
	Latest    []snapshotView
	LastRuns  []Run
	Timeline  *timeline
	Growth    *growth
}

// limited is the beginning of a list, and the number of elements that are left out.
type limited[T any] struct {
	Shown []T
	More  int
}

func limitTo[T any](n int, all []T) limited[T] {
	n = min(n, len(all))
	return limited[T]{all[:n], len(all) - n}
}

type findingView struct {
	Finding
	Advice []advice
}

// advice is one next step: a text, a command, or a text that leads to a command.
type advice struct{ Text, Command string }

type certificateView struct {
	Certificate
	Left  string
	Share string // of a year
}

func newView(m Model) view {
	v := view{Model: m}
	for i, c := range m.Clusters {
		part := newClusterView(c, m.Now, fmt.Sprint("cluster-", i+1))
		if len(m.Clusters) > 1 {
			part.Prefix = "STEWARD_CLUSTER=" + term.ShellWord(cleanText(c.Name)) + " "
		}
		v.Parts = append(v.Parts, part)
	}
	if m.Fleet != nil {
		v.FleetRows = limitTo(maxFleet, m.Fleet.Rows)
		for _, r := range m.Fleet.Rows {
			if r.Level >= Warning {
				v.Wanting++
			}
		}
	}
	worst := clusterView{Level: Info, Verdict: "No clusters"}
	if len(v.Parts) > 0 {
		worst = slices.MaxFunc(v.Parts, func(a, b clusterView) int { return cmp.Compare(a.Level, b.Level) })
	}
	if m.Problem != "" && worst.Level < Warning {
		worst.Level, worst.Verdict = Warning, "Needs attention"
	}
	v.Title, v.Icon = worst.Verdict, iconOf(worst.Level)
	return v
}

// iconOf returns the icon of the browser's tab: a dot in the colour of a level.
func iconOf(l Level) template.URL {
	colour := map[Level]string{Good: "#1f9d63", Info: "#7b8794", Warning: "#e09a12", Critical: "#dc3d43"}[l]
	svg := `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><circle cx="8" cy="8" r="6" fill="` +
		colour + `"/></svg>`
	return template.URL("data:image/svg+xml," + url.PathEscape(svg)) //nolint:gosec // constants only
}

func newClusterView(c Cluster, now time.Time, anchor string) clusterView {
	v := clusterView{Cluster: c, Now: now, Anchor: anchor, Growth: newGrowth(c)}
	v.Level, v.Verdict = verdictOf(c)
	v.Found, v.Expiring = findingViews(c.Findings), certificateViews(c.Certificates, now)
	v.LastRuns = lastRuns(c.Runs)
	if c.Survey != nil {
		v.Members = limitTo(maxMembers, c.Survey.Members)
	}
	if c.Plan != nil {
		v.Steps = limitTo(maxSteps, c.Plan.Steps)
		for _, s := range c.Plan.Steps {
			if s.State == Done {
				v.StepsDone++
			}
		}
	}
	if b := c.Backups; b != nil {
		v.Checks = slices.Concat(limitTo(maxChecks, b.Drills).Shown,
			limitTo(maxChecks, b.Verifications).Shown)
		slices.SortStableFunc(v.Checks, func(a, b Check) int { return b.At.Compare(a.At) })
		v.Timeline = newTimeline(b, now)
		v.Latest = snapshotViews(b)
		checks := slices.Concat(b.Drills, b.Verifications) // a drill is closer to a restore
		if i := slices.IndexFunc(checks, func(c Check) bool { return c.OK && c.RestoreSeconds > 0 }); i >= 0 {
			v.Estimate = &checks[i]
		}
	}
	return v
}

// verdictOf summarises a cluster. Only a cluster with a known restore point is called protected.
func verdictOf(c Cluster) (Level, string) {
	worst := Good
	for _, f := range c.Findings {
		worst = max(worst, f.Level)
	}
	if c.Plan != nil && slices.ContainsFunc(c.Plan.Steps, func(s Step) bool { return s.Error != "" }) {
		worst = max(worst, Warning)
	}
	switch {
	case c.Survey != nil && c.Survey.NoQuorum:
		return Critical, "No quorum"
	case c.Backups != nil && c.Backups.Newest == nil:
		return Critical, "No backup"
	case worst >= Critical, c.Backups != nil && c.Backups.FailedDrill != nil:
		return Critical, "At risk"
	case worst == Warning:
		return Warning, "Needs attention"
	case c.Backups == nil:
		return Info, "Not known yet"
	case c.Backups.OnEtcdDisk:
		return Info, "On one disk"
	}
	return Good, "Protected"
}

// findingViews returns the most urgent findings first.
func findingViews(all []Finding) limited[findingView] {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	first := limitTo(maxFindings, all)
	out := limited[findingView]{More: first.More}
	for _, f := range first.Shown {
		out.Shown = append(out.Shown, findingView{f, adviceOf(f)})
	}
	return out
}

// maxAdvice limits the next steps of a finding.
const maxAdvice = 8

// adviceOf splits the next steps of a finding. A command is offered for copying only if it is shown exactly.
func adviceOf(f Finding) (all []advice) {
	for _, s := range f.Next.Steps() {
		step := s.Text().String()
		a := advice{Text: step}
		for _, command := range s.Do.Lines() {
			text, endsStep := strings.CutSuffix(step, command)
			if endsStep && cleanText(command) == command {
				a = advice{strings.TrimSpace(text), command}
			}
		}
		if step != "" && len(all) < maxAdvice {
			all = append(all, a)
		}
	}
	return all
}

// certificateViews returns the certificates that expire soonest first.
func certificateViews(all []Certificate, now time.Time) limited[certificateView] {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b Certificate) int { return a.Expires.Compare(b.Expires) })
	first := limitTo(maxCertificates, all)
	out := limited[certificateView]{More: first.More}
	for _, c := range first.Shown {
		left := c.Expires.Sub(now)
		v := certificateView{c, term.Counted(int(left/day), "day", "days"), percent(left.Hours() / 24 / 365)}
		if left < 0 {
			v.Left = "expired"
		}
		out.Shown = append(out.Shown, v)
	}
	return out
}

// percent returns a fraction as an SVG length between 0% and 100%.
func percent(fraction float64) string {
	if math.IsNaN(fraction) {
		fraction = 0
	}
	return fmt.Sprintf("%.2f%%", 100*min(max(fraction, 0), 1))
}

type snapshotView struct {
	Snapshot
	Other bool // of another history than the default one
}

// Date returns when the data was saved; zero if an imported file does not say.
func (s Snapshot) Date() time.Time {
	if s.Imported {
		return s.FileTime
	}
	return s.At
}

// snapshotViews returns the newest snapshots. An imported archive does not displace them.
func snapshotViews(b *Backups) (all []snapshotView) {
	snapshots := slices.Clone(b.Snapshots)
	slices.SortStableFunc(snapshots, func(a, b Snapshot) int { return b.Date().Compare(a.Date()) })
	for _, s := range limitTo(maxSnapshots, snapshots).Shown {
		all = append(all, snapshotView{s, b.Newest.excludes(s.Timeline)})
	}
	return all
}

// KeptShown returns the kept snapshots that fit on the page.
func (b *Backups) KeptShown() limited[Kept] { return limitTo(maxKept, b.Kept) }

// FilesShown returns the newest imported files.
func (b *Backups) FilesShown() limited[File] { return limitTo(maxFiles, b.Files) }

// OldestFile returns the earliest date of an imported file; zero if none has a date.
func (b *Backups) OldestFile() time.Time {
	for _, f := range slices.Backward(b.Files) {
		if !f.Date.IsZero() {
			return f.Date
		}
	}
	return time.Time{}
}

// lastRuns returns the newest runs. Each job's last run is among them, so that a frequent job does not hide
// the result of a weekly one.
func lastRuns(all []Run) []Run {
	newestFirst := func(a, b Run) int { return b.Ended.Compare(a.Ended) }
	var last, earlier []Run
	for _, r := range slices.SortedStableFunc(slices.Values(all), newestFirst) {
		if slices.ContainsFunc(last, func(l Run) bool { return l.Job == r.Job }) {
			earlier = append(earlier, r)
		} else {
			last = append(last, r)
		}
	}
	last = limitTo(maxJobs, last).Shown
	filling := limitTo(max(MaxRuns-len(last), 0), earlier).Shown
	return slices.SortedStableFunc(slices.Values(slices.Concat(last, filling)), newestFirst)
}

// Level returns the colour of an outcome.
func (o Outcome) Level() Level {
	switch o {
	case RunSucceeded:
		return Good
	case RunFailed:
		return Critical
	default:
		return Info
	}
}
