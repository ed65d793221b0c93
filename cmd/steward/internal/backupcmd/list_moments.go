package backupcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

const (
	// silentAfter is when a recorder that has stored no mark is reported: it stores one every minute.
	silentAfter = 5 * time.Minute
	// filledShown is how many gaps that a snapshot fills are listed for each timeline.
	filledShown = 3
)

// momentsTable shows the ranges in which any moment can be restored, the newest first, and their gaps. Below
// it is the progress of the change log.
func momentsTable(p *term.Page, l *backup.Listing, now time.Time) {
	a := l.AnyMoment
	if a == nil || a.Segments == 0 && len(a.Recorded) == 0 {
		return
	}
	if l.Timelines < 2 || p.Wide {
		if t := windowsTable(a, l.Timelines > 1, now); t != nil {
			p.Line("")
			p.Table(t)
		}
	} else {
		timelineTables(p, a, now)
	}
	p.Line("")
	recordedLines(p, l, now)
}

// timelineTables gives each timeline a table under its name: a column for it would not fit 80 columns.
func timelineTables(p *term.Page, a *backup.AnyMoment, now time.Time) {
	var order []object.Timeline
	parts := map[object.Timeline]*backup.AnyMoment{}
	partOf := func(t object.Timeline) *backup.AnyMoment {
		if parts[t] == nil {
			order, parts[t] = append(order, t), new(backup.AnyMoment)
		}
		return parts[t]
	}
	for _, w := range a.Windows {
		part := partOf(w.Timeline)
		part.Windows = append(part.Windows, w)
	}
	for _, g := range a.Gaps {
		part := partOf(g.Timeline)
		part.Gaps = append(part.Gaps, g)
	}
	for _, timeline := range slices.Backward(order) {
		if t := windowsTable(parts[timeline], false, now); t != nil {
			p.Line("")
			p.Line("Timeline %s:", timeline)
			p.Table(t)
		}
	}
}

// windowsTable returns nil if it would have no rows.
func windowsTable(a *backup.AnyMoment, withTimelines bool, now time.Time) *term.Table {
	timeline := func(t object.Timeline) string {
		if withTimelines {
			return t.String()
		}
		return ""
	}
	t := term.NewTable("any moment", ">from revision", ">to revision", "+from", "until", "+>segments",
		"+>stored", "+timeline", "~verified")
	var rows [][]any
	addGap := func(g backup.MomentGap) {
		rows = append(rows, []any{"GAP", g.From, g.To, "", "", "", "", timeline(g.Timeline)})
		t.Note(fmt.Sprintf("gap from %d to %d", g.From, g.To), cmp.Or(g.Reason, "pruned, lost or not recorded"))
	}
	for _, w := range a.Windows {
		if w.Segments == 0 && !besideGap(w, a.Gaps) {
			continue // a single snapshot, which the first table shows
		}
		for _, g := range a.Gaps {
			if g.Timeline == w.Timeline && g.To == w.From-1 {
				addGap(g)
			}
		}
		if w.Segments > 0 {
			t.Note(fmt.Sprintf("from revision %d", w.From),
				fmt.Sprintf("goes back to %s, %s ago", term.Time(w.FromTime), term.Age(now.Sub(w.FromTime))))
		}
		whole := "yes"
		for _, v := range w.Verified {
			if !v.OK {
				whole = "DAMAGED"
				t.Note(fmt.Sprintf("damage from %d to %d", v.First, v.Last), v.Problem)
				break
			}
		}
		rows = append(rows, []any{
			whole, w.From, w.To, term.Time(w.FromTime), term.Time(w.Until), w.Segments, term.Bytes(w.Bytes),
			timeline(w.Timeline), verifiedReach(w, now),
		})
	}
	for _, g := range a.Gaps {
		if !slices.ContainsFunc(a.Windows,
			func(w backup.MomentWindow) bool { return w.Timeline == g.Timeline && w.From == g.To+1 }) {
			addGap(g) // after the last window
		}
	}
	if len(rows) == 0 {
		return nil
	}
	for _, row := range slices.Backward(rows) {
		t.Row(row...)
	}
	return t
}

// besideGap reports whether a gap begins or ends at a window.
func besideGap(w backup.MomentWindow, gaps []backup.MomentGap) bool {
	return slices.ContainsFunc(gaps, func(g backup.MomentGap) bool {
		return g.Timeline == w.Timeline && (g.To == w.From-1 || g.From == w.To+1)
	})
}

// verifiedReach returns how far a window's change log was verified, and when last.
func verifiedReach(w backup.MomentWindow, now time.Time) string {
	switch {
	case w.Segments == 0:
		return ""
	case len(w.Verified) == 0:
		return "not yet"
	}
	var at, failed time.Time
	for _, v := range w.Verified {
		if v.At.After(at) {
			at = v.At
		}
		if !v.OK && v.At.After(failed) {
			failed = v.At
		}
	}
	if !failed.IsZero() {
		return fmt.Sprintf("FAILED %s ago", term.Age(now.Sub(failed)))
	}
	return strings.TrimPrefix(command.LogVerifyReach(w.Reach, w.To)+", "+term.Age(now.Sub(at))+" ago", ", ")
}

// recordedLines report the progress of recording, so that an idle cluster and a dead recorder can be
// distinguished.
func recordedLines(p *term.Page, l *backup.Listing, now time.Time) {
	a := l.AnyMoment
	for _, r := range a.Recorded {
		age := now.Sub(r.Time)
		line := fmt.Sprintf("Recorded through revision %d of timeline %s as of %s, %s ago, by %s", r.Through,
			r.Timeline, term.Time(r.Time), term.Age(age), r.Host)
		restorable := r.Through // a snapshot may reach further than the change log
		for _, w := range a.Windows {
			if w.Timeline == r.Timeline {
				restorable = max(restorable, w.To)
			}
		}
		switch {
		case r.Ended != "":
			line += "; ended: " + r.Ended
		case age > silentAfter:
			line += ". NOT RECORDED since then: later changes are missing from the change log (journalctl -u stewardd on the masters)"
		case r.Highest > restorable:
			line += fmt.Sprintf("; revision %d was seen and is not stored yet", r.Highest)
		}
		p.Line("%s.", line)
		if r.Ended == "" {
			filledLines(p, a, r)
		}
	}
	// A recorder's first mark has no time, so the ended timeline would have the last word for a minute.
	if len(a.Recorded) > 0 && len(l.Backups) > 0 && !slices.ContainsFunc(a.Recorded,
		func(r backup.RecordedThrough) bool { return r.Ended == "" || r.Timeline == l.Backups[0].Timeline }) {
		p.Line("No recorder has reported on timeline %s yet, which can take a minute. To check: %s",
			l.Backups[0].Timeline, hint.F("{steward health}"))
	}
	if a.Orphans > 0 {
		p.Line("Unusable: %s without a snapshot before them.", term.Counted(a.Orphans, "segment", "segments"))
	}
	p.Line("Users, roles and alarms are in full snapshots only.")
}

// filledLines name the last revisions that are in a full snapshot, but not in the change log.
func filledLines(p *term.Page, a *backup.AnyMoment, r backup.RecordedThrough) {
	for _, g := range r.NotRecorded[max(0, len(r.NotRecorded)-filledShown):] {
		if !slices.ContainsFunc(a.Windows, func(w backup.MomentWindow) bool {
			return w.Timeline == r.Timeline && w.From <= g.From && g.To <= w.To
		}) {
			continue // a row of the table
		}
		what := fmt.Sprintf("Revisions %d to %d are", g.From, g.To)
		if g.From == g.To {
			what = fmt.Sprintf("Revision %d is", g.From)
		}
		p.Line("%s in a full snapshot, but not in the change log: %s.", what, g.Reason)
	}
}
