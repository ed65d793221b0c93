package backup

import (
	"cmp"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/probe"
)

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
