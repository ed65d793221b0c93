package verify

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
)

// addLineage marks imported files, and the backups before a break in history or a doubt.
func (s Census) addLineage(ctx context.Context, c *repo.Catalog, items []retention.Item) error {
	h, err := timeline.ReadHistory(ctx, s.Repo, c)
	if err == nil {
		err = h.Newer()
	}
	if err != nil {
		return err
	}
	held, lately := h.Held(s.Now), h.Held(s.Now.Add(-retention.PruneGap))
	byID := map[object.SnapshotID]*retention.Item{}
	for i := range items {
		it := &items[i]
		byID[it.ID], it.Recorded = it, h.RecordedAt(it.Timeline)
		switch {
		case object.IsFork(it.Timeline):
			it.HeldUntil = it.Time.Add(object.ForkKeptFor)
		case slices.Contains(held, it.Timeline):
			it.HeldUntil = s.Now.Add(retention.PruneGap)
		case slices.Contains(lately, it.Timeline): // what the end of a hold frees is not overdue
			it.HeldUntil = s.Now
		}
	}
	for _, file := range h.Imports() {
		it := byID[file.ID]
		if it == nil {
			continue
		}
		if it.Undated = h.IsUndated(file); file.Rank != timeline.RankProven {
			it.Imported = file.Rank != timeline.RankUnproven
			it.Unproven = file.Rank == timeline.RankUnproven || !h.Aside(file.Timeline)
		}
	}
	for _, t := range timeline.InCatalog(c) {
		doubts, err := h.Doubts(ctx, t)
		if err != nil {
			return err
		}
		for _, d := range doubts {
			if it := byID[d.Snapshot]; it != nil {
				it.DoubtUntil, it.DoubtThrough = d.Until(), d.Revision
			}
		}
	}
	return nil
}

// withOtherHistories puts the newest backup of every history that a person may still choose before the chosen
// ones: both sides of a break, and the recorded history beside an imported file.
func (o *Options) withOtherHistories(ctx context.Context, c *repo.Catalog, chosen []repo.Entry) (
	[]repo.Entry, error,
) {
	if len(timeline.InCatalog(c)) < 2 {
		return chosen, nil
	}
	h, err := timeline.ReadHistory(ctx, o.Repo, c)
	if err != nil {
		return nil, err
	}
	timelines := h.Held(o.Now())
	for _, b := range h.Open() {
		timelines = append(timelines, b.After.Timeline)
	}
	more := o.newestWithout(ctx, c, h.Aside)
	for _, t := range timelines {
		more = append(more,
			o.newestWithout(ctx, c, func(other object.Timeline) bool { return other != t })...)
	}
	for _, e := range more {
		if !slices.ContainsFunc(chosen, func(other repo.Entry) bool { return other.ID == e.ID }) {
			chosen = slices.Insert(chosen, 0, e)
		}
	}
	return chosen, nil
}

// newestWithout returns the newest trusted backup apart from some timelines. If a newer one has a damaged
// manifest, it returns that too.
func (o *Options) newestWithout(ctx context.Context, c *repo.Catalog, omit func(object.Timeline) bool,
) (found []repo.Entry) {
	rest := repo.Catalog{
		Entries: slices.DeleteFunc(c.Backups(), func(e repo.Entry) bool { return omit(e.Timeline) }),
	}
	for e, ok := rest.Newest(); ok; e, ok = rest.Newest() {
		_, err := o.Repo.Manifest(ctx, e)
		if !errors.Is(err, trust.ErrUntrusted) { // its verification reports any other error
			return append(found, e)
		}
		if errors.Is(err, object.ErrDamaged) && len(found) == 0 {
			found = append(found, e)
		}
		rest.Entries = slices.DeleteFunc(rest.Entries,
			func(other repo.Entry) bool { return other.ID == e.ID })
	}
	return found
}
