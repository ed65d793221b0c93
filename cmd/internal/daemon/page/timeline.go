package page

import (
	"fmt"
	"math"
	"slices"
	"time"

	"etcd-steward/internal/term"
)

// A timeline is the drawing of a repository. Positions are percentages, so that text keeps its size at every
// width.
type timeline struct {
	Ticks         []tick
	Marks         []mark
	Damaged       bool // a mark is
	Histories     int  // timelines with a snapshot
	Windows, Gaps []band
	// Ranges are the windows and gaps as a table, the newest first.
	Ranges limited[band]
}

type tick struct{ X, Label string }

// A mark stands for the snapshots in one column of the timeline.
type mark struct {
	X, Title string
	Damaged  bool
	Other    bool // of another history than the default one
}

type band struct {
	Range
	Gap, Other      bool
	X, Width, Title string
}

// columns limits the number of marks. More could not be told apart.
const columns = 200

// An axis maps times to positions. It is logarithmic, like retention: the last hours get as much space as
// the months before them.
type axis struct {
	now  time.Time
	span time.Duration
}

// position returns 0 for the oldest time and 1 for now.
func (a axis) position(t time.Time) float64 {
	unit := min(a.span/8, time.Hour/2).Seconds() // ages below it are drawn almost linearly
	age := min(max(a.now.Sub(t), 0), a.span).Seconds()
	return 1 - math.Log1p(age/unit)/math.Log1p(a.span.Seconds()/unit)
}

// ticks returns round ages whose labels do not overlap on a narrow screen.
func (a axis) ticks() (all []tick) {
	const apart, margin = 0.12, 0.04
	last := 0.98 // the label "now" ends at 1
	for _, age := range []time.Duration{
		time.Minute, 3 * time.Minute, 15 * time.Minute, time.Hour, 3 * time.Hour, 6 * time.Hour, day, 3 * day,
		7 * day, 30 * day, 90 * day, 365 * day, 1095 * day,
	} {
		if x := a.position(a.now.Add(-age)); last-x >= apart && x >= margin {
			all, last = append(all, tick{percent(x), term.Age(age)}), x
		}
	}
	return all
}

// newTimeline returns nil if there is nothing to draw.
func newTimeline(b *Backups, now time.Time) *timeline {
	if len(b.Snapshots) == 0 {
		return nil
	}
	snapshots := slices.Clone(b.Snapshots)
	slices.SortFunc(snapshots, func(a, b Snapshot) int { return b.At.Compare(a.At) })
	oldest := min(max(now.Sub(snapshots[len(snapshots)-1].At), 5*time.Minute), 10*365*day)
	a := axis{now, oldest + oldest/10}
	histories := map[string]bool{}
	for _, s := range snapshots {
		histories[s.Timeline] = true
	}
	t := &timeline{Ticks: a.ticks(), Marks: a.marks(snapshots, b.Newest), Histories: len(histories)}
	t.Damaged = slices.ContainsFunc(t.Marks, func(m mark) bool { return m.Damaged })
	windows, gaps := a.bands(b.Windows, b.Newest, false), a.bands(b.Gaps, nil, true)
	t.Windows, t.Gaps = limitTo(columns/2, windows).Shown, limitTo(columns/2, gaps).Shown
	all := slices.Concat(windows, gaps)
	slices.SortStableFunc(all, newestBandFirst)
	t.Ranges = limitTo(maxRanges, all)
	return t
}

// excludes reports whether a timeline is another one than the point's. A nil point excludes none.
func (p *Point) excludes(timeline string) bool { return p != nil && p.Snapshot.Timeline != timeline }

// marks returns a mark for each column with snapshots, which are the newest first. A mark names its newest
// snapshot, or a damaged one.
func (a axis) marks(snapshots []Snapshot, p *Point) (all []mark) {
	column := func(s Snapshot) int { return int(a.position(s.At) * columns) }
	for len(snapshots) > 0 {
		n, s := 1, snapshots[0]
		for ; n < len(snapshots) && column(snapshots[n]) == column(s); n++ {
			if snapshots[n].Damaged && !s.Damaged {
				s = snapshots[n]
			}
		}
		title := fmt.Sprintf("Snapshot %.40s · revision %s · %s", cleanText(s.ID), term.Count(s.Revision),
			formatAgo(a.now, s.At))
		if s.Damaged {
			title += " · damaged"
		} else if s.Unreadable {
			title += " · unreadable"
		}
		other := p.excludes(s.Timeline)
		if other {
			title += " · another history"
		}
		if n > 1 {
			title += fmt.Sprintf(" · and %s more", term.Count(int64(n-1)))
		}
		all, snapshots = append(all, mark{percent(a.position(s.At)), title, s.Damaged, other}), snapshots[n:]
	}
	return all
}

// bands returns the ranges, the newest first. Even the shortest one is wide enough to be seen.
func (a axis) bands(ranges []Range, p *Point, gap bool) (all []band) {
	const narrowest = 0.005
	for _, r := range ranges {
		from := min(a.position(r.From), 1-narrowest)
		what, other := "Any moment", p.excludes(r.Timeline)
		if gap {
			what = "Gap"
		} else if other {
			what = "Another history"
		}
		title := fmt.Sprintf("%s · revisions %s to %s · from %s until %s", what, term.Count(r.First),
			term.Count(r.Last), formatAgo(a.now, r.From), formatAgo(a.now, r.Until))
		if r.Reason != "" {
			title += fmt.Sprintf(" · %.100s", cleanText(r.Reason))
		}
		width := max(a.position(r.Until)-from, narrowest)
		all = append(all, band{r, gap, other, percent(from), percent(width), title})
	}
	slices.SortStableFunc(all, newestBandFirst)
	return all
}

func newestBandFirst(a, b band) int { return b.From.Compare(a.From) }
