package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/probe"
)

// ListOptions choose what is listed.
type ListOptions struct {
	Repo *repo.Repo
	// Last is how many of the newest backups are shown in full; 0 means all.
	Last int
	// Catalog is a recent listing of Repo; nil means that List makes one.
	Catalog *repo.Catalog
	// Approximate saves a request for each window that begins in a summary. Up to 1,000 orphans can then
	// count as segments of that window.
	Approximate bool
}

// Listing is the content of a repository, the newest backup first.
type Listing struct {
	Store   string `json:"store"`
	Cluster string `json:"cluster"`
	// ClusterID is that of the first cluster backed up here; empty if there is no repository yet.
	ClusterID string          `json:"cluster_id,omitempty"`
	Backups   []verify.Backup `json:"backups"`
	// AnyMoment is what the change log adds.
	AnyMoment *AnyMoment `json:"any_moment"`
	// Drills are the reports of rehearsed restores, newest first.
	Drills []coord.Drill `json:"drills,omitempty"`
	// Older counts the backups that are not shown.
	Older int `json:"older"`
	// OlderIDs are their IDs.
	OlderIDs []object.SnapshotID `json:"-"`
	// Timelines counts the timelines of all backups.
	Timelines int `json:"timelines"`
	// Forged are the first of ForgedCount segments that are ignored because no trusted host has signed them.
	Forged      []string `json:"forged_segments,omitempty"`
	ForgedCount int      `json:"forged_segment_count,omitempty"`

	Objects int   `json:"objects"`
	Bytes   int64 `json:"bytes"`
	verify.Leftovers
}

// List returns what can be restored. It costs two listings and a short one for each window, one or two small
// reads for every backup shown, and one for every timeline with a change log and for every machine with
// drills. An unreadable manifest is a Problem of its backup, not an error.
func List(ctx context.Context, o ListOptions) (l *Listing, err error) {
	c := o.Catalog
	if c == nil {
		if c, err = o.Repo.FoldedCatalog(ctx); err != nil {
			return nil, err
		}
	}
	l = &Listing{
		Store: o.Repo.Store().String(), Cluster: o.Repo.Cluster(), Backups: []verify.Backup{},
		Objects: c.Objects, Bytes: c.Bytes, Leftovers: verify.LeftoversOf(c),
	}
	if id, ok := o.Repo.Identity(); ok {
		l.ClusterID = id.ClusterID.String()
	}
	backups := c.Backups()
	older := []repo.Entry(nil)
	timelines := map[object.Timeline]bool{}
	for _, e := range backups {
		timelines[e.Timeline] = true
	}
	l.Timelines = len(timelines)
	if o.Last > 0 && len(backups) > o.Last {
		l.Older = len(backups) - o.Last
		older, backups = backups[:l.Older], backups[l.Older:]
	}
	for _, e := range older {
		l.OlderIDs = append(l.OlderIDs, e.ID)
	}
	l.Backups = make([]verify.Backup, len(backups))
	err = point.Each(ctx, backups, func(ctx context.Context, i int, e repo.Entry) (err error) {
		l.Backups[i], err = verify.Inspect(ctx, o.Repo, c, e)
		return err
	})
	if err != nil {
		return nil, err
	}
	c = l.leaveOutForged(o.Repo, c)
	snaps := usable(o.Repo, older, backups, l.Backups)
	if l.AnyMoment, err = o.anyMoment(ctx, c, snaps, time.Now()); err != nil {
		return nil, err
	}
	if l.Drills, err = o.Repo.Marks().Drills(ctx); object.ExceptRefusal(err) != nil {
		return nil, err
	}
	slices.Reverse(l.Backups)
	return l, nil
}

// forgedNamed is how many ignored segments are named.
const forgedNamed = 5

// leaveOutForged returns the catalog without the ignored backups and segments, and names these segments.
func (l *Listing) leaveOutForged(r *repo.Repo, c *repo.Catalog) *repo.Catalog {
	forged := map[object.SnapshotID]bool{}
	for _, row := range l.Backups {
		forged[row.ID] = !r.Trust().Decides(row.Signed)
	}
	less := repo.WithoutForgedSegments(r,
		point.WithoutEntries(c, func(e repo.Entry) bool { return forged[e.ID] }))
	l.ForgedCount = len(c.Segments) - len(less.Segments)
	for i, j := 0, 0; i < len(c.Segments) && len(l.Forged) < min(l.ForgedCount, forgedNamed); i++ {
		if j < len(less.Segments) && less.Segments[j].Key == c.Segments[i].Key {
			j++
			continue
		}
		l.Forged = append(l.Forged, c.Segments[i].Key)
	}
	return less
}

// usable returns the snapshots that the change log can continue. The rows are in the order of shown.
func usable(r *repo.Repo, older, shown []repo.Entry, rows []verify.Backup) (snaps []changelog.Snapshot) {
	for _, e := range older {
		snaps = append(snaps, changelog.Snapshot{Entry: e, Compact: changelog.UnknownCompact})
	}
	for i, e := range shown {
		if rows[i].Compact != changelog.UnknownCompact && rows[i].Good() &&
			r.Trust().Decides(rows[i].Signed) {
			snaps = append(snaps, changelog.Snapshot{Entry: e, Compact: rows[i].Compact})
		}
	}
	return snaps
}

// RecordedThrough is the progress of a timeline's change log: at Time, everything up to Through, the newest
// revision, was in the store. Time advances while nothing changes. If it does not, no daemon is recording.
type RecordedThrough struct {
	Timeline object.Timeline `json:"timeline"`
	Through  object.Revision `json:"through"`
	Time     time.Time       `json:"time,omitzero"`
	Age      float64         `json:"age_seconds"`
	// Highest is the highest revision ever seen, stored or not.
	Highest object.Revision `json:"highest"`
	// Ended is why the timeline has ended; empty while it continues.
	Ended string `json:"ended,omitempty"`
	Host  string `json:"host"`
	// NotRecorded are the last revisions that the log lacks, with the reasons. A full snapshot may hold them.
	NotRecorded []coord.RecordedGap `json:"not_recorded,omitempty"`
}

// recordedThrough combines the recorders' marks, which may be a minute old, with the segments. It omits logs
// without any stored change.
func recordedThrough(recorded []coord.Recorded, c *repo.Catalog, restored []repo.Successor,
	now time.Time,
) []RecordedThrough {
	last := map[object.Timeline]object.Segment{}
	for _, s := range c.Segments {
		if s.Last > last[s.Timeline].Last {
			last[s.Timeline] = s
		}
	}
	seen := lastTraces(recorded, c)
	out := []RecordedThrough{}
	for _, rec := range recorded {
		r := RecordedThrough{
			Timeline: rec.Timeline, Through: rec.Through, Time: rec.Time, Highest: rec.Highest,
			Ended: rec.Ended, Host: rec.Host, NotRecorded: rec.Gaps,
		}
		if s := last[rec.Timeline]; s.Last > r.Through {
			r.Through, r.Highest = s.Last, max(r.Highest, s.Last)
			if at := s.ID.Time(); at.After(r.Time) && !at.After(now) {
				r.Time = at
			}
		}
		if r.Time.IsZero() {
			continue
		}
		if r.Ended == "" {
			r.Ended = endedBy(r, c, seen, restored)
		}
		r.Age = now.Sub(r.Time).Seconds()
		out = append(out, r)
	}
	return out
}

// lastTraces returns for each timeline when the last object was stored.
func lastTraces(recorded []coord.Recorded, c *repo.Catalog) map[object.Timeline]time.Time {
	seen := map[object.Timeline]time.Time{}
	add := func(t object.Timeline, at time.Time) {
		if at.After(seen[t]) {
			seen[t] = at
		}
	}
	for _, rec := range recorded {
		add(rec.Timeline, rec.Time)
	}
	for _, e := range c.Backups() {
		add(e.Timeline, e.ID.Time())
	}
	return seen
}

// endedBy returns which timeline was the first to replace one without later objects; "" if none has. A
// repository belongs to one cluster at a time.
func endedBy(r RecordedThrough, c *repo.Catalog, seen map[object.Timeline]time.Time,
	restored []repo.Successor,
) string {
	type heir struct {
		timeline object.Timeline
		begun    time.Time // at the latest
		how      string
	}
	var heirs []heir
	for t, at := range seen {
		i := slices.IndexFunc(restored, func(s repo.Successor) bool { return s.ClusterID == t.Cluster })
		switch same := t.Cluster == r.Timeline.Cluster; {
		case !at.After(r.Time):
		case same && t.Cut > r.Timeline.Cut:
			heirs = append(heirs, heir{t, at, "continued as"})
		case i < 0 && isBumpedPast(c, t, r.Highest): // the restore of a file leaves no record
			heirs = append(heirs, heir{t, at, "replaced by"})
		case same, i < 0, isOlder(restored[i], r.Timeline, restored):
		case cmp.Or(restored[i].Timeline, r.Timeline) == r.Timeline:
			heirs = append(heirs, heir{t, restored[i].Restored, "restored as"})
		default: // from a point of another timeline
			heirs = append(heirs, heir{t, restored[i].Restored, "replaced by"})
		}
	}
	if len(heirs) == 0 {
		return ""
	}
	first := slices.MinFunc(heirs, func(a, b heir) int {
		return cmp.Or(a.begun.Compare(b.begun), cmp.Compare(a.timeline.Cut, b.timeline.Cut),
			cmp.Compare(a.timeline.Cluster, b.timeline.Cluster))
	})
	return first.how + " timeline " + first.timeline.String()
}

// isBumpedPast reports whether a recorded timeline has revisions that only a restore puts above highest.
func isBumpedPast(c *repo.Catalog, t object.Timeline, highest object.Revision) bool {
	return slices.Contains(c.Recorded, t) && slices.ContainsFunc(c.Backups(), func(e repo.Entry) bool {
		return e.Timeline == t && probe.DataReplaces(int64(e.Revision), int64(highest))
	})
}

// isOlder reports whether the timeline's own cluster was restored after s.
func isOlder(s repo.Successor, t object.Timeline, restored []repo.Successor) bool {
	return slices.ContainsFunc(restored, func(o repo.Successor) bool {
		return o.ClusterID == t.Cluster && o.Restored.After(s.Restored)
	})
}
