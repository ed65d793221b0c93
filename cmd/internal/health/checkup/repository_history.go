package checkup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
)

func (r reader) readBreaks(ctx context.Context) (err error) {
	if r.History, err = timeline.ReadHistory(ctx, r.repo, r.catalog); err != nil {
		return err
	}
	r.Backup.Newer = r.History.Newer()
	r.Backup.Unchecked = r.History.Unchecked()
	r.Backup.ForcedIDs = r.History.Forced()
	for _, open := range r.History.Open() {
		addBreak(&r.Backup, open)
	}
	return nil
}

func addBreak(b *health.Backup, open timeline.Break) {
	b.Breaks, b.Stray = append(b.Breaks, describeBreak(open)), cmp.Or(b.Stray, open.Stray)
	b.Forked = b.Forked || open.Forked
}

func describeBreak(b timeline.Break) string {
	return fmt.Sprintf("%s; before: %s; after: %s", b.Cause, b.Before, b.After)
}

// History returns that of the last reading of the store; nil if there was none.
func (k *Checkup) History() *timeline.History {
	if f := k.facts.Load(); f != nil {
		return f.History
	}
	return nil
}

// A Founder is a member whose cluster began empty.
type Founder struct {
	// Serves reports whether one of some endpoints is the member's.
	Serves  func(endpoints []string) bool
	Founded time.Time
}

// foundingIn returns zero unless the member speaks for the surveyed cluster, and the date may be right.
func (m Founder) foundingIn(ctx context.Context, access probe.Access, v *probe.View, h *timeline.History,
) (at time.Time, isMisdated bool) {
	side := probe.SidesOf(v).Sides[0]
	i := slices.IndexFunc(side, func(a *probe.Answer) bool {
		return !m.Founded.IsZero() && m.Serves([]string{a.Endpoint})
	})
	if i < 0 {
		return at, false
	}
	data := timeline.ClusterData{Cluster: object.ClusterID(side[i].ClusterID).String(), Founded: m.Founded}
	if h.IsMisdated(ctx, data, recorder.Comparer(ctx, access, side[i])) {
		return at, true
	}
	return m.Founded, false
}

// Contradicts reports whether a view seems not to continue the stored history. A member that lags looks the
// same.
func Contradicts(h *timeline.History, v *probe.View) bool {
	return contradiction(h, v, time.Time{}) != ""
}

func contradiction(h *timeline.History, v *probe.View, founded time.Time) string {
	if h == nil || v == nil {
		return ""
	}
	host, _ := os.Hostname()
	for _, a := range probe.SidesOf(v).Sides[0] {
		c := timeline.ClusterOf(a, object.Revision(a.Revision), host)
		c.Founded = founded
		open, _ := h.Compare(c)
		if why := cmp.Or(open.Cause, h.Mismatch(c)); a.Quorum && why != "" {
			return why
		}
	}
	return ""
}

// CompareLive adds the break that a running cluster is, if the store does not show it yet, and returns its
// cause. If the view suggests one, it asks the members again: the view may be older than the facts.
// Otherwise it looks for deleted keys.
func (f *Facts) CompareLive(ctx context.Context, a probe.Access, v *probe.View) (
	c timeline.Cluster, cause string,
) {
	if f.History != nil && v != nil {
		f.Backup.ClaimedByOther = f.History.CannotRelate(ctx, object.ClusterID(v.Agreed().ClusterID))
	}
	suspected := contradiction(f.History, v, f.founded)
	if suspected == "" {
		f.countLive(ctx, a, v)
		return c, ""
	}
	host, _ := os.Hostname()
	c, ok := timeline.AskCluster(ctx,
		func(ctx context.Context) (*probe.View, error) { return probe.Look(ctx, a, probe.Options{}) }, host)
	if !ok {
		f.Backup.Unchecked = cmp.Or(f.Backup.Unchecked, suspected+", and no quorum has answered a second time")
		return c, ""
	}
	c.Founded = f.founded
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
