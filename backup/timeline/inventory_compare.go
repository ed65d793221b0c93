package timeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/term"
)

// End returns the last known state of the timeline whose newest backup this is.
func (inv *Inventory) End(ctx context.Context, b Backup) (Side, error) {
	e := b.Entry
	end := Side{Timeline: e.Timeline, Time: e.Time(), Revision: e.Revision}
	if b.Manifest != nil {
		end.Keys, end.KeysAt = b.Manifest.Database.Keys, e.Revision
	}
	for _, s := range inv.Catalog.Segments {
		if s.Timeline == e.Timeline && inv.Repo.Trust().Decides(inv.Repo.JudgeSegment(s)) {
			end.Revision, end.Time = max(end.Revision, s.Last), later(end.Time, s.Time())
		}
	}
	if !slices.Contains(inv.Catalog.Recorded, e.Timeline) {
		return end, nil
	}
	mark, _, err := inv.Repo.Marks().Recorded(ctx, e.Timeline)
	if store.KindOf(err) == store.Denied {
		return end, nil
	}
	if mark.Through == end.Revision { // the cluster was idle since
		end.Time = later(end.Time, mark.Time)
	}
	return end, err
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// CopyComparison is what a copy says about the default history of the first store.
type CopyComparison struct {
	// Break has a Cause if the first store does not continue the copy. Before is the side of the copy.
	Break
	// Doubt is a weaker sign that the copy has data which the first store lacks; "" if there is none.
	Doubt string
}

// Compare finds the break that the first store cannot show, because it has lost what came before it. It
// compares nothing if the default backup of the first store has a Problem, which is reported when it is used.
func (inv *Inventory) Compare(ctx context.Context, copied *Inventory) (c CopyComparison, err error) {
	ours, err := inv.Default(ctx)
	if err != nil || ours.Manifest == nil {
		return c, err
	}
	theirs, err := copied.Default(ctx)
	if copied.Repo.Trust().PassOverError(theirs.Problem) {
		return c, theirs.Problem
	}
	if err == nil {
		c.Before, err = copied.End(ctx, theirs)
	}
	if err == nil {
		c.After, err = inv.End(ctx, ours)
	}
	if err != nil {
		return c, err
	}
	if c.Before.Timeline == c.After.Timeline && c.Before.Revision > c.After.Revision {
		c.Doubt = fmt.Sprintf("it reaches revision %d, and the first store only %d", c.Before.Revision,
			c.After.Revision)
	}
	if e, _ := inv.Catalog.Find(theirs.Entry.ID); e.Complete() { // so the first store's history includes it
		return c, nil
	}
	h, err := inv.WholeHistory(ctx)
	if err != nil || h.AcceptedAt().After(c.Before.Time) {
		return CopyComparison{}, err
	}
	if inv.begunApartFrom(copied) {
		c.Doubt = "the first store has begun a new repository; the copy has the earlier one, up to " +
			term.Time(c.Before.Time)
	}
	c.Cause, err = inv.contradiction(ctx, h, copied, ours.Manifest, c.Break)
	return c, err
}

func (inv *Inventory) begunApartFrom(copied *Inventory) bool {
	ours, _ := inv.Repo.Identity()
	theirs, _ := copied.Repo.Identity()
	return !ours.Created.Equal(theirs.Created)
}

// contradiction lets the copy's history judge the first backup that followed its end. Later ones prove less:
// an etcd that started empty outgrows any revision.
func (inv *Inventory) contradiction(ctx context.Context, ours *History, copied *Inventory,
	newest *object.Manifest, ends Break,
) (string, error) {
	following, err := inv.Read(ctx, slices.DeleteFunc(inv.Catalog.Backups(), func(e repo.Entry) bool {
		return e.Time().Before(ends.Before.Time) || inv.History.Aside(e.Timeline)
	})...)
	if err != nil {
		return "", err
	}
	m, reached := newest, ends.After.Revision
	if i := slices.IndexFunc(following, func(b Backup) bool { return b.Problem == nil }); i >= 0 {
		m, reached = following[i].Manifest, following[i].Entry.Revision
	} else if ends.After.Timeline != ends.Before.Timeline {
		return "the first store lacks the later timeline " + ends.Before.Timeline.String(), nil
	}
	restored, _, _, err := inv.Repo.Successors(ctx)
	explains := func(s repo.Successor) bool {
		return s.ClusterID == m.Timeline.Cluster && s.ClusterID != ends.Before.Timeline.Cluster
	}
	if err != nil || slices.ContainsFunc(restored, explains) {
		return "", err
	}
	theirs, err := copied.WholeHistory(ctx)
	if err != nil {
		return "", err
	}
	cluster := Cluster{ID: m.Timeline.Cluster, Revision: reached, Members: m.Source.Members}
	if why := theirs.Cause(cluster); why != "" {
		return why, nil
	}
	// An empty store numbers its timelines anew, so one name can stand for two histories.
	past, err := theirs.SnapshotPast(ctx, theirs.LastSnapshot(m.Timeline))
	if err != nil {
		return "", err
	}
	present, err := ours.SnapshotPast(ctx, m)
	return Compare(past, Present{Facts: present.Facts}).Contradiction(), err
}
