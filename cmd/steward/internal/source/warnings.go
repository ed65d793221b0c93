package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/backup/keydrop"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/inventory"
	"etcd-steward/internal/backup/spooled"
	"etcd-steward/internal/hint"
)

// Warn is the last step of Choose. It names the data that the located point lacks.
func (src *Source) Warn(ctx context.Context, at *point.Located) {
	src.warnOfSpool(at)
	if at.NeedIdentity(src.session.TypedIdentities) == nil {
		src.warnOfDrop(ctx, at)
	}
}

// warnOfSpool is silent if the point was meant to leave changes out.
func (src *Source) warnOfSpool(at *point.Located) {
	s := src.session
	cl, _ := s.Config.Cluster(src.Repo.Cluster())
	if cl == nil || !isNewest(src.Point) && src.Point.Revision != object.RevisionMax {
		return
	}
	if last := spooled.Through(cl.ChangesDir())[at.Timeline]; last > at.Top {
		s.Alert("changes up to revision %d are only in this machine's spool.", last)
		s.Note("  The store ends at %d. To upload them first: %s", at.Top, hint.F("{systemctl start stewardd}"))
	}
}

func (src *Source) warnOfDrop(ctx context.Context, at *point.Located) {
	s := src.session
	d, err := keydrop.Find(ctx, at, backup.ViewOptions{Repo: src.Repo, Identities: s.TypedIdentities})
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, context.DeadlineExceeded):
		s.Caution("not checked whether most keys were deleted: reading the earlier changes takes too long")
	case err != nil:
		s.Caution("not checked whether most keys were deleted before this point: %v", err)
	case d != nil:
		s.Alert("MOST KEYS ARE GONE at this point: %d of %d are left.", d.Left, d.Before.Keys)
		s.Note("  Before the drop: %s", wayBack(ctx, src.inventory, at, d.Before))
	}
}

// wayBack returns the flags for the revision before a drop. They name the snapshot from which its keys were
// counted if a restore would begin with a later one: keys that a database has lost are not in its history.
func wayBack(ctx context.Context, inv *inventory.Inventory, at *point.Located, before keydrop.Count) string {
	hasKeys := func(b inventory.Backup) bool {
		return b.Manifest != nil && (b.Manifest.Database.Revision < before.Revision ||
			b.Manifest.Database.Revision == before.Revision && b.Manifest.Database.Keys == before.Keys)
	}
	plain := fmt.Sprintf("--timeline %s --to-revision %d", at.Timeline, before.Revision)
	l, err := point.Locate(ctx, inv.Repo, point.Point{Timeline: at.Timeline, Revision: before.Revision},
		point.Options{})
	if err == nil && hasKeys(inventory.Backup{Manifest: l.Snapshot}) {
		return plain
	}
	all, _ := inv.Read(ctx, inv.On(at.Timeline)...) // what is unread has no manifest
	for _, b := range slices.Backward(all) {
		if hasKeys(b) {
			return fmt.Sprintf("--id %s --to-revision %d", b.Entry.ID, before.Revision)
		}
	}
	return plain
}

// WarnOfBreaks says that a backup that has just been taken is not what a restore would use. An error means
// that this is unknown. A copy that cannot be compared is only a warning: it must not fail a backup.
func WarnOfBreaks(ctx context.Context, s *command.Session, r *repo.Repo) (warned bool, err error) {
	inv, err := inventory.OfBackups(ctx, r)
	if err != nil {
		return false, err
	}
	breaks := inv.History.Open()
	if len(breaks) == 0 && len(s.Config.Stores().Spares()) > 0 {
		if c := storesOf(s).contradicting(ctx, inv); c != nil {
			breaks = append(breaks, c.comparison.Break)
			breaks[0].Cause = c.cause()
		}
	}
	switch why := inv.History.Unchecked(); {
	case inv.Branched() && !inv.History.Established():
		return false, errors.New("no manifest is readable and trusted")
	case len(breaks) == 0 && why != "":
		s.Alert("data may be lost: %s", why)
		s.Note("if this cluster has the right data, repeat the command with --adopt")
		return true, errors.New(why)
	case len(breaks) == 0:
		return false, nil
	case breaks[0].Stray != "": // this backup is of the other cluster, which needs no decision
		s.Alert("the etcd on %s has another history, and is not backed up: %s; see `%s`", breaks[0].Stray,
			breaks[0].Cause, hint.F("{steward health}"))
		return true, nil
	}
	s.Alert("the backups have a break in history: %s", breaks[0].Cause)
	s.Note("  before the break: %s", breaks[0].Before)
	for _, b := range breaks {
		s.Note("  after the break: %s", b.After)
	}
	s.Note("if data were lost: %s", hint.F("{steward restore plan %s}", s.StoreArgs()))
	s.Note("if this cluster has the right data, repeat the command with --adopt")
	return true, nil
}
