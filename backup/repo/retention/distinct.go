package retention

import (
	"cmp"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
)

// keepDistinct keeps the backups after the anchor without which a restore point would have another result:
// the change log has no users, and leads over no damage. Without an anchor, it begins with the first backup.
// Unverified backups stay for the same reasons, but replace no other.
func (l *line) keepDistinct(length time.Duration, anchor *Decision) {
	all := slices.Concat(l.all, l.unproven)
	slices.SortFunc(all, func(a, b *Decision) int {
		return cmp.Or(cmp.Compare(a.Item.Revision, b.Item.Revision), cmp.Compare(a.Item.ID, b.Item.ID))
	})
	all = slices.DeleteFunc(all[max(0, slices.Index(all, anchor)):],
		func(d *Decision) bool { return d.Item.Auth == "" })
	var kept, counting Item // the last ones
	for i, d := range all {
		why := cmp.Or(d.Item.differenceFrom(kept), d.Item.differenceFrom(counting))
		// After a gap, a later backup would stand in for it, with its own users.
		if why == "" && !d.Keep && l.reachOf(kept).last < d.Item.Revision &&
			slices.ContainsFunc(all[i:], func(next *Decision) bool { return next.Item.Auth != d.Item.Auth }) {
			why = "users or roles changed after it"
		}
		if why != "" {
			d.keepAnyway("any moment of the last " + formatWindow(length) + ": " + why)
		}
		if d.Keep {
			kept = d.Item
		}
		if d.Keep && d.Item.Counts {
			counting = d.Item
		}
	}
}

// differenceFrom returns why an earlier backup and the change log cannot replace a backup; "" if they can.
func (it Item) differenceFrom(earlier Item) string {
	switch {
	case earlier.Auth == "":
		return ""
	case it.Auth != earlier.Auth:
		return "users or roles changed before it"
	case it.Damaged > earlier.Revision, it.Damaged == it.Revision:
		return "the change log failed a verification before it"
	}
	return ""
}

// distinctSince returns the backups after a time that differ from the last one before them that counts. The
// window of any moment may have kept them.
func distinctSince(ds []Decision, since time.Time) map[object.SnapshotID]bool {
	out, last := map[object.SnapshotID]bool{}, map[object.Timeline]Item{}
	for _, d := range ds {
		it := d.Item
		out[it.ID] = it.Auth != "" && it.Time.After(since) && it.differenceFrom(last[it.Timeline]) != ""
		if it.Counts {
			last[it.Timeline] = it
		}
	}
	return out
}
