package source

import (
	"context"
	"errors"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
)

// WarnOfBreaks says that a backup that has just been taken is not what a restore would use. An error means
// that this is unknown. A copy that cannot be compared is only a warning: it must not fail a backup.
func WarnOfBreaks(ctx context.Context, s *session.Session, r *repo.Repo) (warned bool, err error) {
	inv, err := timeline.InventoryOfBackups(ctx, r)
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
