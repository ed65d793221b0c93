package page

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/term"
)

// growth is the size of the database over time, against its quota.
type growth struct {
	Size, InUse, Quota int64 // of the member that is closest to its quota; Quota is 0 if unknown
	Percent            int
	// Line and Area are polygons in a square of 100, whose top is Top bytes. They are empty without history.
	// Top is the quota if that is known, since a reader takes the filled share for the used one.
	Top        int64
	Line, Area string
	Since      time.Time
	Trend      string
}

// Limits of the history.
const (
	maxSizes   = 60
	leastTrend = 6 * time.Hour // a shorter history says nothing about a day
)

// newGrowth returns nil if no member has reported a size.
func newGrowth(c Cluster) *growth {
	if c.Survey == nil {
		return nil
	}
	var fullest Member
	share := func(m Member) float64 { return float64(m.Size) / float64(max(m.Quota, 1)) }
	for _, m := range c.Survey.Members {
		if m.Up && (m.Quota > 0 && fullest.Quota <= 0 ||
			(m.Quota > 0) == (fullest.Quota > 0) && share(m) > share(fullest)) {
			fullest = m
		}
	}
	if fullest.Size <= 0 {
		return nil
	}
	g := &growth{Size: fullest.Size, InUse: fullest.InUse, Quota: max(fullest.Quota, 0)}
	g.Percent = int(min(100*share(fullest), 999))
	if c.Backups == nil {
		return g
	}
	sizes := slices.DeleteFunc(slices.Clone(c.Backups.Snapshots),
		func(s Snapshot) bool { return s.Size <= 0 || s.Imported || !s.At.Before(c.Survey.At) })
	slices.SortFunc(sizes, func(a, b Snapshot) int { return a.At.Compare(b.At) })
	if len(sizes) > 0 {
		g.drawHistory(append(sizes[max(0, len(sizes)-maxSizes):], Snapshot{At: c.Survey.At, Size: g.Size}))
	}
	return g
}

// drawHistory draws at least two sizes, the oldest first, and extrapolates them.
func (g *growth) drawHistory(sizes []Snapshot) {
	first, last := sizes[0], sizes[len(sizes)-1]
	for _, s := range sizes {
		g.Top = max(g.Top, min(s.Size, 1<<60))
	}
	g.Top = cmp.Or(g.Quota, 2*g.Top)
	span, top := last.At.Sub(first.At), float64(g.Top)
	var points []string
	for _, s := range sizes {
		points = append(points, fmt.Sprintf("%.1f,%.1f", 100*s.At.Sub(first.At).Seconds()/span.Seconds(),
			100-100*min(float64(s.Size)/top, 1)))
	}
	g.Line, g.Since = strings.Join(points, " "), first.At
	g.Area = "0,100 " + g.Line + " 100,100"
	if span < leastTrend {
		return
	}
	perDay := float64(last.Size-first.Size) / (span.Hours() / 24)
	if perDay < 1 {
		g.Trend = "No growth over this period."
		return
	}
	g.Trend = fmt.Sprintf("Grows by %s a day.", term.Bytes(int64(min(perDay, 1<<60))))
	if days := float64(g.Quota-g.Size) / perDay; days > 0 && days < 365 {
		g.Trend += fmt.Sprintf(" At this rate it reaches its quota in %s.",
			term.Age(time.Duration(days*float64(day))))
	}
}
