package retention

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// PruneGap is longer than the interval between two prunes may be.
const PruneGap = 8 * 24 * time.Hour

const (
	overdueAfter = PruneGap
	// overdueMax is how many backups can become overdue because verifications move the minimum.
	overdueMax = 2
)

// Overdue returns the removals that this policy would have ordered 8 days ago already. There are none if the
// policy stays and prune runs once a week. Several of them mean that the policy was changed to keep less,
// perhaps by mistake, or that prune has not run for long. Backups that an Object Lock held until lately do
// not count.
func Overdue(p Policy, decisions []Decision, now time.Time, loc *time.Location) []Item {
	then := now.Add(-overdueAfter)
	var items []Item
	for _, d := range decisions {
		if !d.Item.Time.After(then) {
			items = append(items, d.Item)
		}
	}
	removedThen := map[string]bool{}
	distinct := distinctSince(decisions, then.Add(-p.AnyMoment-PruneGap))
	for _, d := range Apply(p, items, then, loc) {
		removedThen[string(d.Item.ID)] = !d.Keep && (p.AnyMoment == 0 || !distinct[d.Item.ID])
	}
	var out []Item
	for _, d := range decisions {
		if !d.Keep && d.Item.Good && removedThen[string(d.Item.ID)] && !d.Item.RetainUntil.After(then) {
			out = append(out, d.Item)
		}
	}
	return out
}

// lateBy is how long after a younger backup one must have been stored to be a latecomer: a copy stores many
// at once, in any order.
const lateBy = time.Hour

// Displaced returns the removals that latecomers alone cause: backups that were stored after one with a later
// date. Regular backups never are latecomers; those of an attacker who wants to push others out are.
func Displaced(p Policy, decisions []Decision, now time.Time, loc *time.Location) []Item {
	byStored := make([]Item, 0, len(decisions))
	for _, d := range decisions {
		byStored = append(byStored, d.Item)
	}
	slices.SortStableFunc(byStored, func(a, b Item) int { return a.Stored.Compare(b.Stored) })
	var rest []Item                 // without the latecomers
	newest, there := time.Time{}, 0 // of those stored at least lateBy before
	for _, it := range byStored {
		for ; byStored[there].Stored.Add(lateBy).Before(it.Stored); there++ {
			if byStored[there].Good && byStored[there].Time.After(newest) {
				newest = byStored[there].Time
			}
		}
		if !it.Time.Before(newest) {
			rest = append(rest, it)
		}
	}
	if len(rest) == len(decisions) {
		return nil
	}
	stays := map[object.SnapshotID]bool{}
	for _, d := range Apply(p, rest, now, loc) {
		stays[d.Item.ID] = d.Keep
	}
	var out []Item
	for _, d := range decisions {
		if !d.Keep && d.Item.Good && stays[d.Item.ID] {
			out = append(out, d.Item)
		}
	}
	return out
}

// Guard refuses (fail.Unsafe) decisions that need a person: if the policy keeps nothing, if most backups are
// dated in the future, or if removals are overdue (see Overdue) or displaced (see Displaced) and allowLarge
// is not set.
func Guard(p Policy, decisions []Decision, now time.Time, loc *time.Location, allowLarge bool) error {
	if err := p.Validate(); err != nil {
		return fail.Refused(err,
			"set retention in the configuration, or --keep-last and similar flags, to keep something")
	}
	good, future, removed, kept := 0, 0, 0, 0
	for _, d := range decisions {
		if !d.Item.Good {
			continue
		}
		good++
		if d.Item.Time.After(now.Add(object.SkewMax)) {
			future++
		}
		if d.Keep {
			kept++
		} else {
			removed++
		}
	}
	if removed == 0 {
		return nil
	}
	if 2*future > good {
		return fail.Refused(fmt.Errorf("%d of %d backups are dated after %s: this machine's clock is wrong",
			future, good, now.UTC().Format(time.RFC3339)), "set this machine's clock")
	}
	if kept < keepMin { // unreachable with decisions that Apply made
		return fail.Refused(errors.New("fewer than two good backups would remain"), "nothing was removed")
	}
	if displaced := Displaced(p, decisions, now, loc); len(displaced) > overdueMax && !allowLarge {
		return fail.Refused(
			fmt.Errorf(
				"%d of %d backups would be removed because of "+
					"others that were stored later but are dated earlier", len(displaced), removed),
			hint.F("check where those come from (`{steward backup prune --dry-run}`); to let them replace the others: {steward backup prune --allow-large}"))
	}
	if over := Overdue(p, decisions, now, loc); len(over) > overdueMax && !allowLarge {
		return fail.Refused(
			fmt.Errorf(
				"%d of %d backups to remove would have been removed a week ago by this policy (%s): the "+
					"policy was changed, or prune has not run for a long time", len(over), removed, p),
			hint.F("check `{steward backup prune --dry-run}`; to confirm: {steward backup prune --allow-large}"))
	}
	return nil
}
