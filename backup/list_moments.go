package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
)

// AnyMoment is what the change log adds to the snapshots: the ranges in which every revision is a restore
// point, and the gaps between them. A snapshot that is not listed in full counts without its own history.
type AnyMoment struct {
	Windows []MomentWindow `json:"windows"`
	// Gaps are the ranges between windows, and after the last one, that the change log lacks. None of their
	// revisions can be restored.
	Gaps []MomentGap `json:"gaps"`
	// Recorded is the progress of each timeline's change log.
	Recorded []RecordedThrough `json:"recorded"`
	// Orphans counts the segments that no snapshot leads to.
	Orphans  int `json:"orphaned_segments"`
	Segments int `json:"segments"`
}

// MomentWindow is a window with its times, as known from names.
type MomentWindow struct {
	changelog.Window
	// FromTime is when its first snapshot was taken, whose own history reaches further back. Until is the
	// last time at which To is known to have been the newest revision.
	FromTime time.Time `json:"from_time,omitzero"`
	Until    time.Time `json:"until,omitzero"`
	// Verified are the results of verifications, and Reach how far each level goes from the window's first
	// segment on.
	Verified []coord.VerifiedRange `json:"verified,omitempty"`
	Reach    []verify.Reach        `json:"verified_reach,omitempty"`
}

// MomentGap is a gap with the reason that a recorder reported.
type MomentGap struct {
	changelog.Gap
	Reason string    `json:"reason,omitempty"`
	Noted  time.Time `json:"noted,omitzero"`
}

// anyMoment returns what can be restored from the snapshots and the segments.
func (o ListOptions) anyMoment(ctx context.Context, c *repo.Catalog, snaps []changelog.Snapshot,
	now time.Time,
) (*AnyMoment, error) {
	r := o.Repo
	recorded, err := point.ReadRecorded(ctx, r, c)
	if err != nil {
		return nil, err
	}
	restored, err := point.ReadSuccessors(ctx, r)
	if err != nil {
		return nil, err
	}
	ws := changelog.Windows(snaps, c.Segments)
	// A fold can begin with orphans, and end in a window.
	segs, err := repo.TryUnfold(ctx, r, c.Segments, func(s object.Segment) bool {
		return changelog.BeginsWindow(ws, s) && (s.Fold.Summarized == 0 || !o.Approximate)
	})
	if err != nil {
		return nil, err
	}
	ws = changelog.Windows(snaps, segs)
	a := &AnyMoment{
		Windows: []MomentWindow{}, Gaps: []MomentGap{}, Recorded: recordedThrough(recorded, c, restored, now),
		Orphans: repo.CountSegments(changelog.Orphans(snaps, segs)...), Segments: repo.CountSegments(segs...),
	}
	until, begins := lastSeen(ws, snaps, segs, recorded), logBegins(segs)
	for _, w := range ws {
		out := MomentWindow{Window: w, Until: until[moment{w.Timeline, w.To}]}
		if len(w.Snapshots) > 0 {
			out.FromTime = w.Snapshots[0].Time()
		}
		a.Windows = append(a.Windows, out)
	}
	for _, g := range changelog.Gaps(ws) {
		if gap, ok := explainGap(g, begins, recorded, segs); ok {
			a.Gaps = append(a.Gaps, gap)
		}
	}
	for _, rec := range a.Recorded {
		// after a gap, nothing can be restored before the next snapshot
		if w, ok := point.LastWindow(ws, rec.Timeline); ok && w.To < rec.Through {
			gap, _ := explainGap(changelog.Gap{Timeline: rec.Timeline, From: w.To + 1, To: rec.Through},
				begins, recorded, segs)
			a.Gaps = append(a.Gaps, gap)
		}
	}
	a.sortByTime()
	return a, a.addVerified(ctx, r, c)
}

// sortByTime puts the timeline that ended first at the beginning: their names say nothing about their order.
// Within a timeline, the order of revisions stays.
func (a *AnyMoment) sortByTime() {
	ends := map[object.Timeline]time.Time{}
	for _, w := range a.Windows {
		if w.Until.After(ends[w.Timeline]) {
			ends[w.Timeline] = w.Until
		}
	}
	compare := func(x, y object.Timeline) int { return ends[x].Compare(ends[y]) }
	slices.SortStableFunc(a.Windows, func(x, y MomentWindow) int { return compare(x.Timeline, y.Timeline) })
	slices.SortStableFunc(a.Gaps, func(x, y MomentGap) int { return compare(x.Timeline, y.Timeline) })
	slices.SortStableFunc(a.Recorded, func(x, y RecordedThrough) int { return x.Time.Compare(y.Time) })
}

// moment is a revision of a timeline.
type moment struct {
	timeline object.Timeline
	revision object.Revision
}

// lastSeen returns the last time at which the end of each window is known to have been the newest revision.
func lastSeen(ws []changelog.Window, snaps []changelog.Snapshot, segs []object.Segment,
	recorded []coord.Recorded,
) map[moment]time.Time {
	seen := map[moment]time.Time{}
	for _, w := range ws {
		seen[moment{w.Timeline, w.To}] = time.Time{}
	}
	see := func(t object.Timeline, r object.Revision, at time.Time) {
		if last, wanted := seen[moment{t, r}]; wanted && at.After(last) {
			seen[moment{t, r}] = at
		}
	}
	for _, s := range snaps {
		see(s.Timeline, s.Revision, s.ID.Time())
	}
	for _, s := range segs {
		see(s.Timeline, s.Last, s.ID.Time())
	}
	for _, rec := range recorded {
		see(rec.Timeline, rec.Through, rec.Time)
	}
	return seen
}

// logBegins returns the first revision of each timeline's change log.
func logBegins(segs []object.Segment) map[object.Timeline]object.Revision {
	begins := map[object.Timeline]object.Revision{}
	for _, s := range segs {
		if first, ok := begins[s.Timeline]; !ok || s.First < first {
			begins[s.Timeline] = s.First
		}
	}
	return begins
}

// explainGap adds the reported reason to a gap. Revisions before the first segment of a timeline are no gap:
// there was no change log yet.
func explainGap(g changelog.Gap, begins map[object.Timeline]object.Revision,
	recorded []coord.Recorded, segs []object.Segment,
) (MomentGap, bool) {
	isLogged := func(rev object.Revision) bool {
		return slices.ContainsFunc(segs, func(s object.Segment) bool {
			return s.Timeline == g.Timeline && s.First <= rev && rev <= s.Last
		})
	}
	out := MomentGap{Gap: g}
	for _, rec := range recorded {
		for _, n := range rec.Gaps {
			if rec.Timeline == g.Timeline && n.From <= g.To && n.To >= g.From {
				out.Reason, out.Noted = n.Reason, n.Time
				if n.From > g.From && !isLogged(n.From-1) || n.To < g.To && !isLogged(n.To+1) {
					out.Reason = fmt.Sprintf("%d to %d: %s; the others are no longer stored",
						max(n.From, g.From), min(n.To, g.To), n.Reason)
				}
			}
		}
	}
	first, begun := begins[g.Timeline]
	return out, begun && first <= g.To || out.Reason != ""
}

// addVerified adds the results of verifications to the windows. Without permission to read them, there are
// none.
func (a *AnyMoment) addVerified(ctx context.Context, r *repo.Repo, c *repo.Catalog) error {
	for _, t := range c.VerifiedChanges {
		marks, err := r.Marks().VerifiedRanges(ctx, t)
		if store.KindOf(err) == store.Denied || object.IsRefusal(err) {
			continue
		}
		if err != nil {
			return err
		}
		held := verify.RunsOf(object.OnTimeline(c.Segments, t))
		for i := range a.Windows {
			if w := &a.Windows[i]; w.Timeline == t {
				w.Verified, w.Reach = held.Verified(marks, w.From, w.To)
			}
		}
	}
	return nil
}
