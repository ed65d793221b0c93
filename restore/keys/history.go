package keys

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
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
