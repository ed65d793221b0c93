package verify

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
)

// A Census decides which backups count for a retention policy: by default, those that were decrypted.
type Census struct {
	Repo *repo.Repo
	Now  time.Time
	// WithoutIdentity also counts a backup that a trusted host has signed, and so checked when it was taken,
	// once a trusted host has read it back. It has no effect where a verifier is pinned.
	WithoutIdentity bool
	// Decrypts reports that the caller has an identity.
	Decrypts bool
}

// ReadBackCounts reports whether WithoutIdentity is in effect.
func (s Census) ReadBackCounts() bool {
	return s.WithoutIdentity && s.Repo.Trust() != nil && !s.Repo.Trust().Ring.HasVerifier()
}

// Counts reports whether a backup with this signature can replace others after a check, which may be nil.
func (s Census) Counts(signed trust.Verdict, check *coord.Verification) bool {
	t := s.Repo.Trust()
	switch {
	case !s.ReadBackCounts():
		return t.Uses(signed) && check.Proves()
	case check == nil || !check.OK || check.Signed == nil:
		return false
	case signed.State == trust.Trusted:
		return check.Signed.State == trust.Trusted || check.Proves()
	}
	return s.takesStranger(signed) && check.Signed.State == trust.Trusted && check.Proves()
}

// takesStranger reports whether a backup of an unknown host counts once it was decrypted. Without a roster or
// pins, masters do not know each other.
func (s Census) takesStranger(signed trust.Verdict) bool {
	t := s.Repo.Trust()
	return t.Uses(signed) && (t.RosterKey == trust.Key{} || t.Override() != "")
}

// isHopeless reports whether no check by the caller can make a backup count.
func (s Census) isHopeless(b Backup) bool {
	return !s.Repo.Trust().Decides(b.Signed) || s.ReadBackCounts() && b.Signed.State != trust.Trusted &&
		(!s.takesStranger(b.Signed) || b.Encrypted && !s.Decrypts)
}

// Items returns the input of a retention policy for every backup, and those that are not worth verifying,
// such as forged ones. Those whose manifest the store does not return, such as archived ones, are left out.
func (s Census) Items(ctx context.Context, c *repo.Catalog, entries []repo.Entry) (
	items []retention.Item, skip map[object.SnapshotID]bool, err error,
) {
	all := make([]Backup, len(entries))
	if err := point.Each(ctx, entries, func(ctx context.Context, i int, e repo.Entry) (err error) {
		all[i], err = describe(ctx, s.Repo, c, e)
		return err
	}); err != nil {
		return nil, nil, err
	}
	rehearsed, err := s.rehearsedBackups(ctx)
	if err != nil {
		return nil, nil, err
	}
	skip = map[object.SnapshotID]bool{}
	for i, b := range all {
		if b.newer != nil { // it may need any part of the change log, and any kit
			return nil, nil, b.newer
		}
		if b.Unreadable {
			continue
		}
		if b.Good() && s.isHopeless(b) {
			skip[b.ID] = true
		}
		it := retention.Item{
			ID: b.ID, Time: b.Time, Stored: entries[i].Stored(), Timeline: b.Timeline, Revision: b.Revision,
			Compact: b.Compact, Good: b.Good(), Counts: s.Counts(b.Signed, b.Verified),
			RetainUntil: b.LockedUntil,
		}
		if s.Repo.Trust().Uses(b.Signed) {
			it.Auth = b.auth
			it.Verified = b.Verified.Proves() || slices.Contains(rehearsed, b.ID)
			it.Recipients = strings.Join(slices.Compact(slices.Sorted(slices.Values(b.Recipients))), "\n")
		}
		items = append(items, it)
	}
	if err := s.addDamage(ctx, c, items); err != nil {
		return nil, nil, err
	}
	return items, skip, s.addLineage(ctx, c, items)
}

// addDamage adds where the change log before each backup has failed a verification.
func (s Census) addDamage(ctx context.Context, c *repo.Catalog, items []retention.Item) error {
	for _, t := range c.VerifiedChanges {
		if !slices.ContainsFunc(items, func(it retention.Item) bool { return it.Timeline == t }) {
			continue
		}
		checks, err := s.Repo.Marks().VerifiedRanges(ctx, t)
		if err != nil {
			return err
		}
		for _, failed := range slices.DeleteFunc(checks, func(v coord.VerifiedRange) bool { return v.OK }) {
			for i, it := range items {
				if it.Timeline == t && failed.First <= it.Revision {
					items[i].Damaged = max(it.Damaged, min(failed.Last, it.Revision))
				}
			}
		}
	}
	return nil
}

// rehearsedBackups returns the backups that drills and the last check of an identity have decrypted.
func (s Census) rehearsedBackups(ctx context.Context) ([]object.SnapshotID, error) {
	check, err := s.Repo.Marks().LastIdentityCheck(ctx)
	if err != nil {
		return nil, err
	}
	drills, err := s.Repo.Marks().Drills(ctx)
	ids := []object.SnapshotID{check.Snapshot}
	for _, d := range drills {
		if d.OK {
			ids = append(ids, d.Snapshot)
		}
	}
	return ids, err
}

// AllCounting returns the items as if every good one had been verified.
func AllCounting(items []retention.Item) []retention.Item {
	items = slices.Clone(items)
	for i := range items {
		items[i].Counts = items[i].Good
	}
	return items
}

// Due returns the unverified backups that a policy would keep if all were verified, except those to skip.
func Due(p retention.Policy, items []retention.Item, skip map[object.SnapshotID]bool, now time.Time,
	loc *time.Location,
) map[object.SnapshotID]bool {
	items = slices.DeleteFunc(slices.Clone(items), func(it retention.Item) bool { return skip[it.ID] })
	due := map[object.SnapshotID]bool{}
	for _, d := range retention.Apply(p, AllCounting(items), now, loc) {
		due[d.Item.ID] = d.Keep && d.Item.Good
	}
	for _, it := range items {
		if !due[it.ID] || it.Counts {
			delete(due, it.ID)
		}
	}
	return due
}

// unproven returns the backups that o.Kept would keep and that were never verified, followed by the chosen
// ones.
func (o *Options) unproven(ctx context.Context, c *repo.Catalog, chosen []repo.Entry) ([]repo.Entry, error) {
	items, forged, err := Census{Repo: o.Repo, Now: o.Now()}.Items(ctx, c, c.Backups())
	if err != nil {
		return nil, err
	}
	due := Due(*o.Kept, items, forged, o.Now(), nil)
	for _, e := range chosen {
		delete(due, e.ID)
	}
	all := slices.DeleteFunc(c.Backups(), func(e repo.Entry) bool { return !due[e.ID] })
	return append(all, chosen...), nil
}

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
