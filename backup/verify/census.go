package verify

import (
	"context"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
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
