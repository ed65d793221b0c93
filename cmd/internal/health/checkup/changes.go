package checkup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
)

// readLog adds how far the change log reaches, and its gaps and damage on the newest backup's timeline.
func (r reader) readLog(ctx context.Context) error {
	b, log := &r.Backup, r.Listing.AnyMoment
	for _, rec := range log.Recorded {
		if rec.Ended == "" && rec.Time.After(b.Through) {
			b.Recording, b.Through, b.ThroughRevision = true, rec.Time, int64(rec.Through)
		}
	}
	if r.Newest == nil {
		return nil
	}
	for _, w := range slices.Backward(log.Windows) {
		for _, v := range slices.Backward(w.Verified) {
			if w.Timeline == r.Newest.Timeline && !v.OK && !r.isHarmless(v) {
				b.DamagedLog = append(b.DamagedLog, health.DamagedRange{
					First: int64(v.First), Last: int64(v.Last), Problem: v.Problem, Found: v.At,
					Disagrees: v.Level == coord.LevelRebuilt,
				})
			}
		}
	}
	for _, g := range slices.Backward(log.Gaps) {
		if g.Timeline != r.Newest.Timeline {
			continue
		}
		stored, err := r.storedSince(ctx, g)
		if err != nil {
			return err
		}
		if !stored {
			b.Gaps = append(b.Gaps, health.Gap{
				Text: fmt.Sprintf("revisions %d to %d: %s", g.From, g.To, cmp.Or(g.Reason, "pruned, lost or not recorded")),
				Open: int64(g.To) >= b.NewestRevision,
			})
		}
	}
	return nil
}

// isHarmless reports whether a failed range lies before the newest backup, and may be due to a forged
// segment. Verifications read those too, but restores do not.
func (r reader) isHarmless(v coord.VerifiedRange) bool {
	return v.Last <= r.Newest.Database.Revision &&
		slices.ContainsFunc(r.catalog.SegmentsOf(r.Newest.Timeline), func(s object.Segment) bool {
			return s.First <= v.Last && s.Last >= v.First && !r.repo.Trust().Decides(r.repo.JudgeSegment(s))
		})
}

// storedSince reports whether a gap at the end of the log is none. The recorder's mark is read after the
// listing, so it can name a segment that the listing lacks.
func (r reader) storedSince(ctx context.Context, g backup.MomentGap) (bool, error) {
	reaches := func(s object.Segment) bool { return s.Last >= g.From }
	if g.Reason != "" || g.To < r.Newest.Database.Revision ||
		slices.ContainsFunc(r.catalog.SegmentsOf(g.Timeline), reaches) {
		return false, nil
	}
	again, err := repo.BackupCatalog(ctx, r.repo)
	return err == nil && slices.ContainsFunc(again.SegmentsOf(g.Timeline), reaches), err
}
