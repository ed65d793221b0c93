package keys

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/history"
)

// clockSlack is how far the clocks of an API server and a recorder may differ.
const clockSlack = 5 * time.Minute

// Deletions are those of a period.
type Deletions struct {
	*Period
	history.DeletionList
	// Types knows all types of the period, and no object.
	Types *kube.Reader
	// Exists reports whether the period ends with an object.
	Exists func(kube.Ref) bool
	// Unread is the warning of kube.Reader.Unread.
	Unread string
}

// FindDeletions lists the selected deletions of a window. If one was under way at its start, it also reads
// the history back to the beginning of that one.
func (r *Repo) FindDeletions(ctx context.Context, w Window, of ...history.Selection) (*Deletions, error) {
	w.Gaps = true
	found, err := r.trackDeletions(ctx, w, of)
	if err != nil || r.file != nil || found.Short != "" {
		return found, err
	}
	early, now := map[string]*history.Deletion{}, time.Now()
	w.Since = ApproximateStart(now)
	wanted := slices.Clone(found.Deletions)
	for i, m := range found.Matches {
		if m.Cause != nil && of[i].Query.Name != "" { // it may be stuck, with no change in the window
			wanted = append(wanted, m.Cause)
		}
	}
	for _, d := range wanted {
		if began := d.SeenBy.Add(-clockSlack); d.Before == 0 && d.UID != "" {
			if early[d.UID] = d; began.Before(w.Since.Time) {
				w.Since.Time = began
			}
		}
	}
	if w.Since.Time.Equal(now) {
		return found, nil
	}
	more, err := r.trackDeletions(ctx, w, of)
	if err != nil {
		return nil, err
	}
	for _, d := range more.Deletions {
		if known := early[d.UID]; known != nil && known.Before == 0 {
			*known = *d
		}
	}
	found.Matches = more.Matches
	return found, nil
}

func (r *Repo) trackDeletions(ctx context.Context, w Window, of []history.Selection) (*Deletions, error) {
	period, err := r.LocatePeriod(ctx, w)
	if err != nil {
		return nil, err
	}
	tracker := history.NewTracker(of...)
	found := &Deletions{Period: period, Types: kube.NewReader(r.Kube), Exists: tracker.Has}
	var newest *sharedView // stays open for the second reading
	err = r.EachHistory(ctx, period, w.Until.Without, func(h *History) error {
		if h.Span == period.Newest() {
			newest = h.view
			newest.users++
		}
		err := h.feed(ctx, tracker)
		if err == nil {
			found.Unread, err = h.Unread(ctx, "")
		}
		found.Types.Learn(h.Types()...)
		return err
	})
	if found.DeletionList = tracker.List(); err == nil && w.Compare && len(found.Recreated) > 0 {
		second, needs := tracker.Reread(found.Recreated)
		err = r.EachHistory(ctx, period, w.Until.Without,
			func(h *History) error { return h.feed(changelog.NarrowToKeys(ctx, needs), second) })
		found.DeletionList = tracker.List()
	}
	if newest != nil {
		err = errors.Join(err, newest.Close())
	}
	return found, err
}

func (h *History) feed(ctx context.Context, tracker *history.Tracker) error {
	part, err := h.allChanges(ctx)
	if err != nil {
		return err
	}
	return tracker.Read(part)
}

// allChanges returns the span with the changes that lead to it. Beginning at the snapshot takes one pass
// over the log, whereas the keys at the span's start can take many.
func (h *History) allChanges(ctx context.Context) (p history.Part, err error) {
	base, span, all := *h.snapshot, new(*h.Span), h.Range(kube.Query{})
	if h.start == nil {
		base.Revision = max(1, span.Complete-1)
		span.First = base.Revision + 1
	} else {
		base.Revision = min(base.Revision, h.start.Revision)
	}
	p = history.Part{
		Reader: h.Reader, Timeline: span.Timeline, First: h.Span.First, Last: span.Last,
		Base: base.Revision, Keys: h.view.Get(ctx, &base, all), Seen: span.Seen()(ctx, base.Revision),
		Changes: func(func(query.Change, error) bool) {},
	}
	if base.Revision >= span.Last {
		return p, nil
	}
	if span.First != base.Revision+1 {
		span, err = h.repo.LocateSpan(ctx, point.Point{Revision: base.Revision + 1},
			point.Point{Revision: span.Last, Timeline: span.Timeline, Without: h.without})
	}
	p.Changes = h.view.History(ctx, span, all)
	return p, err
}
