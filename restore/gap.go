package restore

import (
	"fmt"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
)

// describeGap returns a warning if the stored log continues after the last revision that can be restored.
// It goes by the listing, because the recorder's mark can be older than the segments.
func describeGap(r *repo.Repo, c *repo.Catalog, l *point.Located) string {
	for _, e := range c.Backups() {
		if e.Timeline == l.Timeline && e.Revision > l.Top {
			return "" // an older snapshot was chosen
		}
	}
	last := l.Top
	for _, s := range c.SegmentsOf(l.Timeline) {
		if s.Last <= l.Top || !r.Trust().Decides(r.JudgeSegment(s)) {
			continue
		}
		if s.First <= l.Top+1 {
			return "" // it is stored, and was left out
		}
		last = max(last, s.Last)
	}
	if last == l.Top {
		return ""
	}
	return fmt.Sprintf("revisions up to %d were recorded, but cannot be restored: the change log has a gap after %d%s",
		last, l.Top, adviseVersions(r))
}

func adviseVersions(r *repo.Repo) string {
	if can := store.AbilitiesOf(r.Store()); !can.Versions || can.ReadsOldest {
		return ""
	}
	return "; if segments were deleted in a bucket with versions, add --s3-oldest-versions"
}

// Gap returns the note about revisions that were recorded after a gap in the change log, or "".
func (p *Plan) Gap() string { return p.gap }
