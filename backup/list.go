package backup

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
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
		if rows[i].Compact != changelog.UnknownCompact && rows[i].Good() && r.Trust().Decides(rows[i].Signed) {
			snaps = append(snaps, changelog.Snapshot{Entry: e, Compact: rows[i].Compact})
		}
	}
	return snaps
}
