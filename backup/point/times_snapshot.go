package point

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/internal/term"
)

// coverMoment is cover for a time. Users, roles and alarms change without a revision, so a snapshot from
// after that time is the last resort, even if it has the very revision.
func (l *locator) coverMoment(ctx context.Context, m changelog.Moment) (*Located, error) {
	nearest, err := l.cover(ctx, m.Timeline, m.Revision)
	if err != nil || !nearest.Snapshot.ID.Time().After(l.point.Time) {
		return nearest, err
	}
	all := l.snaps
	earlier := slices.DeleteFunc(slices.Clone(all),
		func(s changelog.Snapshot) bool { return s.ID.Time().After(l.point.Time) })
	if !l.servesMoment(ctx, earlier, m) {
		nearest.Notes = append(nearest.Notes, fmt.Sprintf(
			"no earlier backup leads to that time: users and roles are those of %s",
			term.Time(nearest.Snapshot.ID.Time())))
		return nearest, nil
	}
	l.snaps = earlier
	out, err := l.cover(ctx, m.Timeline, m.Revision)
	l.snaps = all
	if err != nil {
		return nil, err
	}
	out.snaps = all // for the hints after damage
	return out, nil
}

// servesMoment reports whether the snapshots lead to a moment without anything that failed a verification.
// Results that cannot be read count as none: the objects are checked when they are used.
func (l *locator) servesMoment(ctx context.Context, snaps []changelog.Snapshot, m changelog.Moment) bool {
	p, err := changelog.Cover(snaps, l.catalog.Segments, m.Timeline, m.Revision)
	if err != nil {
		return false
	}
	check, checked, _ := l.repo.Marks().Verification(ctx, p.Snapshot.ID)
	ranges, _ := l.repo.Marks().VerifiedRanges(ctx, m.Timeline)
	return (!checked || check.OK) && !slices.ContainsFunc(ranges, func(r coord.VerifiedRange) bool {
		return !r.OK && r.Last > p.Snapshot.Revision && r.First <= m.Revision
	})
}
