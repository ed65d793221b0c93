package history

import (
	"context"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
)

// progressEvery is how many revisions are read between two reports.
const progressEvery = 64

// ReadLog follows the changes between a restore point's snapshot and the point. It downloads no snapshot.
func (f *TerminatingFinder) ReadLog(ctx context.Context, at *point.Located, o backup.ViewOptions) error {
	f.isPartial = true
	if at.Revision <= at.Snapshot.Database.Revision {
		return nil
	}
	base := at.Snapshot.Database.Revision
	size, _ := at.Growth()
	return rebuild.Stream(ctx, rebuild.StreamOptions{
		Segments: rebuild.FromRepo(o.Repo, at.Segments, o.Identities), After: base, Last: at.Revision,
	}, func(r *changelog.Record) error {
		if r.Kind != changelog.KindEvent {
			return nil
		}
		if rev := r.Event.Revision; rev%progressEvery == 0 {
			o.Progress.Report("check", int64(float64(size)*float64(rev-base)/float64(at.Revision-base)), size)
		}
		return f.follow(r.Event)
	})
}

// LocateBefore returns the last restore point before a deletion that is under way at another; nil if the
// repository has none. Where the change log lacks its beginning, that is an earlier snapshot.
func (f *TerminatingFinder) LocateBefore(ctx context.Context, d OngoingDeletion, at point.Point, o backup.ViewOptions,
) *point.Located {
	if d.Before == 0 {
		f.findBeginning(ctx, &d, at, o)
	}
	how := point.Options{Identities: o.Identities}
	if at.Revision = d.Before; d.Before > 0 {
		if l, err := point.Locate(ctx, o.Repo, at, how); err == nil {
			return l
		}
	}
	// Without a timeline: the deletion may have begun before an earlier restore.
	before := point.Point{Time: d.Began.Add(-time.Millisecond), OrEarlier: true}
	l, err := point.Locate(ctx, o.Repo, before, how)
	if err != nil || int64(l.Revision) >= d.seen {
		return nil
	}
	return l
}

// clockSlack is how far the clocks of an API server and of the recorder may differ.
const clockSlack = time.Minute

// findBeginning sets d.Before if the change log has the time in which the deletion began.
func (f *TerminatingFinder) findBeginning(ctx context.Context, d *OngoingDeletion, at point.Point, o backup.ViewOptions) {
	if at.Revision = revision.Revision(d.seen); d.version == 2 { // nothing is created in deletion
		d.Before = at.Revision - 1
		return
	}
	since := point.Point{Time: d.Began.Add(-clockSlack), OrEarlier: true}
	span, err := point.LocateSpan(ctx, o.Repo, since, at, point.Options{Identities: o.Identities})
	if err != nil { // the repository may be younger than that
		since.Time = d.Began
		span, err = point.LocateSpan(ctx, o.Repo, since, at, point.Options{Identities: o.Identities})
	}
	if err != nil || span.Snapshot != nil {
		return
	}
	prefix, _ := prefixOf([]byte(d.Key))
	for c, err := range backup.History(ctx, span, query.Range{Key: []byte(d.Key)}, o) {
		if err == nil && f.decode(string(prefix), c.KeyValue).Began.Equal(d.Began) {
			d.Before = c.Revision - 1
			return
		}
	}
}
