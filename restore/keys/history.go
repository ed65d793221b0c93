package keys

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
)

// History is a span of the change log with the state that precedes it.
type History struct {
	*kube.Reader
	Span *point.Span

	repo     *Repo
	without  string
	snapshot *point.Located
	view     *sharedView
	start    *point.Located // nil if the span begins with the snapshot's own history
}

// EachHistory visits the spans of a period in their order. without lists the segments to ignore, as in a
// point.Point. An earlier span that cannot be opened, as for a retired identity, only causes a warning.
func (r *Repo) EachHistory(ctx context.Context, p *Period, without string, visit func(*History) error) error {
	p.Read = nil
	for _, span := range p.Spans {
		h, err := r.openHistory(ctx, span, without)
		if err != nil && span != p.Newest() && ctx.Err() == nil {
			r.View.Note(fmt.Sprintf("warning: timeline %s up to revision %d is left out: %v", span.Timeline, span.Last, err))
			continue
		}
		if err == nil {
			p.Read = append(p.Read, span)
			err = errors.Join(visit(h), h.view.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Repo) openHistory(ctx context.Context, span *point.Span, without string) (*History, error) {
	h := &History{Span: span, repo: r, without: without}
	if err := h.fetchSnapshot(ctx); err != nil {
		return nil, err
	}
	if err := h.readTypes(ctx); err != nil {
		return nil, errors.Join(err, h.view.Close())
	}
	return h, nil
}

func (h *History) locateRevision(ctx context.Context, r object.Revision) (*point.Located, error) {
	return h.repo.Locate(ctx, point.Point{Revision: r, Timeline: h.Span.Timeline, Without: h.without})
}

// fetchSnapshot fetches the snapshot that leads to the revision before the span, or else to its first one.
func (h *History) fetchSnapshot(ctx context.Context) (err error) {
	snapshot := h.Span.Snapshot
	if h.Span.First > 0 {
		if h.start, err = h.locateRevision(ctx, max(1, h.Span.First-1)); fail.ExitCode(err) == fail.Unsafe {
			h.start, err = h.locateRevision(ctx, h.Span.First)
		}
		if err != nil {
			return err
		}
		snapshot = h.start.Snapshot
	}
	if h.snapshot, err = h.repo.Locate(ctx, point.Point{ID: snapshot.ID}); err == nil {
		h.view, err = h.repo.shareView(ctx, snapshot)
	}
	return err
}

// readTypes reads the prefix and the CRDs from the snapshot alone, which spares two passes over the log.
func (h *History) readTypes(ctx context.Context) (err error) {
	h.Reader, err = kube.Open(ctx, sourceAt(h.view.View, h.snapshot), h.repo.Kube)
	if !errors.Is(err, kube.ErrNotKubernetes) {
		return err
	}
	// The snapshot may be older than the first API server.
	end, err := h.repo.Locate(ctx, point.Point{
		ID: h.snapshot.Snapshot.ID, Revision: h.Span.Last, Without: h.without,
	})
	if err == nil {
		h.Reader, err = kube.Open(ctx, sourceAt(h.view.View, end), h.repo.Kube)
	}
	return err
}

// Discover adds the types of all CRDs that existed during the span, and those of objects without a CRD.
func (h *History) Discover(ctx context.Context) error {
	crds := h.Range(kube.Query{Types: []kube.Type{kube.Builtin("customresourcedefinitions")}})
	if h.start != nil {
		for kv, err := range h.view.Get(ctx, h.start, crds) {
			if err != nil {
				return err
			}
			h.Define(kv)
		}
	}
	for c, err := range h.view.History(ctx, h.Span, h.Range(kube.Query{})) {
		if err != nil {
			return err
		}
		h.Define(c.KeyValue)
	}
	return h.Reader.Discover(ctx)
}

// Predecessor returns an object as it was before the span; nil if it did not exist, or is unknown.
func (h *History) Predecessor(ctx context.Context, ref kube.Ref) (found *kube.Object, _ error) {
	if h.start == nil {
		return nil, nil
	}
	for kv, err := range h.view.Get(ctx, h.start, query.Range{Key: []byte(h.Key(ref))}) {
		if err != nil {
			return nil, err
		}
		if o, ok := h.Object(kv); ok && o.Revision < int64(h.Span.First) {
			found = o.Clone()
		}
	}
	return found, nil
}

// Changes returns the changes of an object in the span, the oldest first.
func (h *History) Changes(ctx context.Context, ref kube.Ref) iter.Seq2[query.Change, error] {
	return h.view.History(ctx, h.Span, query.Range{Key: []byte(h.Key(ref))})
}

// maxSpans bounds a period. Each span costs the download of a snapshot.
const maxSpans = 50

// A Window is the part of a cluster's history that is asked for. Without Since, it begins after the last gap.
// It follows restores, unless Until names a timeline or a backup.
type Window struct {
	Since, Until point.Point
	// Gaps accepts that changes in the window were not recorded.
	Gaps bool
	// Compare tells which deleted objects were created again with other content. That takes a second reading.
	Compare bool
}

// ApproximateStart returns the start of a window for which no person has named a time, so that it may begin
// earlier.
func ApproximateStart(at time.Time) point.Point { return point.Point{Time: at, OrEarlier: true} }

// A Period is the recorded history in a Window.
type Period struct {
	// Spans are separated by restores and gaps, the oldest first. There is at least one.
	Spans []*point.Span
	// Short says why it begins later than was asked for; "" if it does not.
	Short string
	// Read are those of Spans that EachHistory could open.
	Read []*point.Span
}

// Newest returns the last span.
func (p *Period) Newest() *point.Span { return p.Spans[len(p.Spans)-1] }

// LocatePeriod finds the spans of a window, from its end backwards.
func (r *Repo) LocatePeriod(ctx context.Context, w Window) (*Period, error) {
	span, reached, err := r.locateBack(ctx, w)
	if err != nil {
		return nil, err
	}
	p, until := &Period{Spans: []*point.Span{span}}, w.Until
	if span.First > span.Last && !w.Gaps {
		_, err := r.LocateSpan(ctx, w.Since, until) // it refuses a start after the recorded history
		return p, err
	}
	for !reached && r.file == nil {
		var earlier *point.Span
		if len(p.Spans) == maxSpans {
			err = fmt.Errorf("more than %d gaps and restores", maxSpans-1)
		} else if w.Until, err = r.endBefore(ctx, span, w, until); err == nil {
			earlier, reached, err = r.locateBack(ctx, w)
		}
		if errors.Is(err, errGap) && w.hasStart() {
			_, err := r.LocateSpan(ctx, w.Since, until) // it names the nearest restore points
			return p, err
		}
		if err != nil {
			if w.hasStart() || !errors.Is(err, errBeginning) && !errors.Is(err, errGap) {
				p.Short = fmt.Sprintf("the history begins at revision %d: %v", max(1, span.Complete), err)
			}
			return p, ctx.Err()
		}
		// Before a gap, even a span without changes tells which objects existed.
		if earlier.First <= earlier.Last || earlier.Timeline == span.Timeline {
			p.Spans = slices.Insert(p.Spans, 0, earlier)
		}
		span = earlier
	}
	return p, nil
}

func (w Window) hasStart() bool { return w.Since.Revision != 0 || !w.Since.Time.IsZero() }

// locateBack returns the span that ends with a window, and whether it reaches back to the window's start.
// A span that has ended before that start is empty.
func (r *Repo) locateBack(ctx context.Context, w Window) (_ *point.Span, reached bool, _ error) {
	span, err := r.LocateSpan(ctx, w.Since, w.Until)
	undated, isUndated := errors.AsType[*changelog.UndatedError](err)
	if isUndated && !undated.Gap || !w.hasStart() || r.file != nil || fail.ExitCode(err) != fail.Unsafe {
		return span, w.hasStart(), err
	}
	if span, err = r.LocateSpan(ctx, point.Point{}, w.Until); err != nil {
		return nil, false, err
	}
	reached = span.Last < w.Since.Revision || span.Seen()(ctx, span.Last).By.Before(w.Since.Time)
	if reached {
		span.First, span.Complete = span.Last+1, span.Last+1
	}
	return span, reached, nil
}

var (
	errBeginning = errors.New("nothing earlier is stored")
	errGap       = errors.New("earlier changes were not recorded, or are pruned")
)

// LastBefore returns the last restore point of a span's timeline before the span; its revision is 0 if there
// is none.
func (r *Repo) LastBefore(ctx context.Context, span *point.Span, without string,
) (end point.Point, err error) {
	end = point.Point{Timeline: span.Timeline, Revision: max(0, span.Complete-2), Without: without}
	if end.Revision > 0 {
		_, err = r.Locate(ctx, end)
	}
	if gap, ok := errors.AsType[*changelog.UnreachableError](err); ok {
		end.Revision, err = gap.Below, nil
	}
	return end, err
}

// endBefore returns the last restore point before a span, for a window that was asked to end at until.
func (r *Repo) endBefore(ctx context.Context, span *point.Span, w Window, until point.Point,
) (point.Point, error) {
	end, err := r.LastBefore(ctx, span, until.Without)
	switch {
	case err != nil:
		return end, err
	case end.Revision > 0 && w.Gaps && w.hasStart():
		return end, nil
	case end.Revision > 0:
		return end, errGap
	case until.ID != "" || until.Timeline != (object.Timeline{}):
		return end, fmt.Errorf("%w of timeline %s", errBeginning, span.Timeline)
	}
	inv, err := timeline.TakeInventory(ctx, r.View.Repo)
	if err != nil {
		return end, err
	}
	var found bool
	if end.Timeline, found = inv.History.Preceding(span.Timeline); !found {
		return end, errBeginning
	}
	return end, nil
}
