package checkup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/sides"
	"etcd-steward/membership/health"
)

func (r reader) readBreaks(ctx context.Context) (err error) {
	if r.History, err = lineage.Read(ctx, r.repo, r.catalog); err != nil {
		return err
	}
	r.Backup.Unchecked = r.History.Unchecked()
	r.Backup.ForcedIDs = r.History.Forced()
	for _, open := range r.History.Open() {
		addBreak(&r.Backup, open)
	}
	return nil
}

func addBreak(b *health.Backup, open lineage.Break) {
	b.Breaks, b.Stray = append(b.Breaks, describeBreak(open)), cmp.Or(b.Stray, open.Stray)
	b.Forked = b.Forked || open.Forked
}

func describeBreak(b lineage.Break) string {
	return fmt.Sprintf("%s; before: %s; after: %s", b.Cause, b.Before, b.After)
}

// Contradicts reports whether a view seems not to continue the stored history. A member that lags looks the
// same.
func Contradicts(h *lineage.History, v *probe.View) bool {
	return h != nil && v != nil && slices.ContainsFunc(sides.Of(v).Sides[0], func(a *probe.Answer) bool {
		c := lineage.ClusterOf(a, object.Revision(a.Revision), "")
		_, found := h.Compare(c)
		return (found || h.Mismatch(c) != "") && a.Quorum
	})
}

// CompareLive adds the break that a running cluster is, if the store does not show it yet, and returns its
// cause. If the view suggests one, it asks the members again: the view may be older than the facts.
// Otherwise it looks for deleted keys.
func (f *Facts) CompareLive(ctx context.Context, a probe.Access, v *probe.View) (
	c lineage.Cluster, cause string,
) {
	if f.History != nil && v != nil {
		f.Backup.ClaimedByOther = f.History.CannotRelate(ctx, object.ClusterID(v.Agreed().ClusterID))
	}
	if !Contradicts(f.History, v) {
		f.countLive(ctx, a, v)
		return c, ""
	}
	host, _ := os.Hostname()
	c, ok := lineage.Ask(ctx,
		func(ctx context.Context) (*probe.View, error) { return probe.Look(ctx, a, probe.Options{}) }, host)
	if !ok {
		return c, ""
	}
	open, found := f.History.Compare(c)
	f.Backup.Restored = c.Unwritten > 0
	if found && len(f.Backup.Breaks) == 0 {
		addBreak(&f.Backup, open)
	}
	if len(f.Backup.Breaks) == 0 {
		f.Backup.Unchecked = cmp.Or(f.Backup.Unchecked, f.History.Mismatch(c))
	}
	return c, open.Cause
}
