package repo

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// NextTimeline returns the timeline of a snapshot of cluster id at revision rev, from a member at a raft
// term.
//
// A cluster ID without a manifest begins cut 1. Otherwise it depends on the newest backup, whose manifest is
// last (nil if it cannot be read). Revision and raft term only grow within one life of a cluster. So if one
// of them is lower than in that backup, the history was cut: the cluster was restored with its old token, or
// a new cluster was forced from a lagging member. Then the snapshot begins the next cut. Without quorum this
// proves nothing, as a lagging member has a valid prefix.
//
// The catalog must be listed before the snapshot's stream begins, as later backups may be newer than the
// snapshot. A history that was cut and has since exceeded both revision and term is not detected here.
func NextTimeline(c *Catalog, last *object.Manifest, id object.ClusterID, rev object.Revision, term uint64,
	quorum bool,
) object.Timeline {
	// also a backup whose data was lost
	newest, ok := c.newest(id, func(e Entry) bool { return e.Manifest.Key != "" })
	if !ok {
		return object.Timeline{Cluster: id, Cut: max(1, c.CutOf(id))}
	}
	t := newest.Timeline
	cut := rev < newest.Revision
	if last != nil && last.Timeline == t {
		cut = cut || rev < last.Database.Revision || term < last.Source.RaftTerm
	}
	if quorum && cut {
		t.Cut++
	}
	// A recorder also compares events, and detects more.
	t.Cut = max(t.Cut, c.CutOf(id))
	return t
}

// Past has what determines the timeline of a cluster's next snapshot.
type Past struct {
	// Catalog lacks the cluster's newest backups, segments and marks that do not count.
	Catalog *Catalog
	// Last is the manifest of the newest remaining backup; nil if there is none, or if it cannot be read.
	Last *object.Manifest
	// Doubtful is set if no keys are pinned, and the newest backup may be forged.
	Doubtful bool
}

// ReadPast reads a cluster's manifests until it finds the newest backup that counts, usually the first one.
// Newer backups, segments and marks that are not trusted can neither end a timeline nor begin one. Unless
// keys are pinned, everything without a wrong signature counts.
func ReadPast(ctx context.Context, r *Repo, c *Catalog, id object.ClusterID) (*Past, error) {
	newest := c.filter(func(e Entry) bool { return e.Timeline.Cluster == id && e.Manifest.Key != "" })
	slices.SortFunc(newest, func(a, b Entry) int { return compareProgress(b, a) })
	i, last, err := FirstThatCounts(ctx, r, newest, false)
	switch {
	case err != nil:
		return nil, fmt.Errorf("find the newest backup of cluster %s: %w", id, err)
	case i < 0 && r.Trust().Decided(): // nothing of this cluster counts yet
		out := &Past{}
		out.Catalog, err = below(ctx, r, c, Entry{Timeline: object.Timeline{Cluster: id}}, newest)
		return out, err
	case i < 0:
		return &Past{Catalog: c, Doubtful: len(newest) > 0}, nil
	}
	out := &Past{Last: last, Doubtful: r.Trust() != nil &&
		(last == nil || last.Signed.State != trust.Trusted)}
	out.Catalog, err = below(ctx, r, c, newest[i], newest[:i])
	return out, err
}

// readers is how many manifests are read at once, and searchGrowth the factor by which a search widens.
const (
	readers      = 64
	searchGrowth = 16
)

// FirstThatCounts returns the index and the manifest of the first entry that counts according to the pinned
// keys; -1 if there is none. The manifest is nil if it cannot be read. If readable is set, such an entry does
// not count.
func FirstThatCounts(ctx context.Context, r *Repo, entries []Entry, readable bool) (int, *object.Manifest,
	error,
) {
	for from, n := 0, 1; from < len(entries); from, n = from+n, n*searchGrowth {
		ms, counts, err := weigh(ctx, r, entries[from:min(from+n, len(entries))])
		if err != nil {
			return -1, nil, err
		}
		for i, m := range ms {
			if counts[i] && (m != nil || !readable) {
				return from + i, m, nil
			}
		}
	}
	return -1, nil, nil
}

// weigh reads manifests, and returns which of them count. One that cannot be read is nil, and counts unless
// keys are pinned.
func weigh(ctx context.Context, r *Repo, entries []Entry) ([]*object.Manifest, []bool, error) {
	ms, counts := make([]*object.Manifest, len(entries)), make([]bool, len(entries))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, e := range entries {
		g.Go(func() error {
			m, err := ReadManifest(gctx, r, e)
			switch {
			case err == nil:
				ms[i], counts[i] = m, r.Trust().Decides(m.Signed)
			case store.KindOf(err) == store.Denied, object.IsRefusal(err): // others can read it
				counts[i] = true
			case object.Unusable(err):
				counts[i] = r.Trust().Decides(trust.Verdict{State: trust.Unsigned})
			default:
				return err
			}
			return nil
		})
	}
	return ms, counts, g.Wait()
}

// WithoutForged returns the catalog without the backups and segments that do not count according to the
// pinned keys. If there are any, it reads the manifests of all backups.
func WithoutForged(ctx context.Context, r *Repo, c *Catalog) (*Catalog, error) {
	if !r.Trust().Decided() {
		return c, nil
	}
	out := *WithoutForgedSegments(r, c)
	_, counts, err := weigh(ctx, r, c.Entries)
	if err != nil {
		return nil, fmt.Errorf("check the signatures of the backups: %w", err)
	}
	out.Entries = nil
	for i, e := range c.Entries {
		if counts[i] {
			out.Entries = append(out.Entries, e)
		}
	}
	return &out, nil
}

// WithoutForgedSegments returns the catalog without the segments that do not count according to the pinned
// keys.
func WithoutForgedSegments(r *Repo, c *Catalog) *Catalog {
	if r.Trust() == nil {
		return c
	}
	return c.WithoutSegments(func(s object.Segment) bool { return !r.Trust().Decides(r.JudgeSegment(s)) })
}

// below returns the catalog without some of a cluster's entries, and without segments and marks that do not
// count on later timelines than that of the newest backup.
func below(ctx context.Context, r *Repo, c *Catalog, newest Entry, without []Entry) (*Catalog, error) {
	out, t := *c, newest.Timeline
	drop := map[string]bool{}
	for _, e := range without {
		drop[e.key()] = true
	}
	later := func(o object.Timeline) bool { return o.Cluster == t.Cluster && o.Cut > t.Cut }
	out.Entries = c.filter(func(e Entry) bool { return !drop[e.key()] })
	var err error
	out.Segments, err = Unfold(ctx, r, c.Segments,
		func(s object.Segment) bool { return later(s.Timeline) && s.Judged == nil })
	if errors.Is(err, ErrFoldChanged) { // any writer can cause that, and must not prevent a backup
		var plain *Catalog
		if plain, err = r.Catalog(ctx); err == nil {
			out.Segments = plain.Segments
		}
	}
	if err != nil {
		return nil, err
	}
	out.Segments = out.WithoutSegments(func(s object.Segment) bool {
		return later(s.Timeline) && !r.Trust().Decides(r.JudgeSegment(s))
	}).Segments
	out.Recorded = nil
	for _, o := range c.Recorded {
		if later(o) {
			_, known, err := r.Marks().Recorded(ctx, o)
			if err != nil && !object.Unusable(err) {
				return nil, err
			}
			isNewer := r.docs.Refused(coord.RecordedKey(o)) != nil
			if err == nil && !known && !isNewer { // damaged, or not trusted
				continue
			}
		}
		out.Recorded = append(out.Recorded, o)
	}
	return &out, nil
}
