package timeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// Unchecked returns why the established history may follow a break that cannot be seen; "" if nothing says
// so. Such a doubt is no break: nobody has signed its evidence, and it has no earlier side to restore.
func (h *History) Unchecked() string {
	file := h.contradictingImport()
	if file != nil {
		return fmt.Sprintf("the imported file %s has another history than the default backup", file.last.ID)
	}
	if h.main == nil {
		return ""
	}
	// Later lines were compared with this one.
	first := h.lines[slices.IndexFunc(h.lines, func(l *line) bool { return l.last != nil })]
	for _, l := range h.unreadable {
		explains := func(r restoreNote) bool {
			started := h.newestOf(r.Cluster)
			return started != nil && started.side.Revision >= r.Revision && r.At.After(l.unreadAt)
		}
		acceptedSince := func(other *line) bool {
			return other != l && other.accepted != nil && h.AcceptedAt().After(l.unreadAt)
		}
		decided := slices.ContainsFunc(h.restores, explains) || slices.ContainsFunc(h.lines, acceptedSince)
		if !decided && !l.unreadAt.After(first.began) {
			return fmt.Sprintf("the earlier timeline %s has no readable manifest", l.side.Timeline)
		}
	}
	return ""
}

// Established reports whether any backup of a live cluster counts.
func (h *History) Established() bool { return h.main != nil }

// unreadAt tells damage from a stranger's backups, on a timeline of which none counts. It returns the time
// of a backup if its manifest exists and cannot be read, and else zero.
func (h *History) unreadAt(ctx context.Context, e repo.Entry) (time.Time, error) {
	switch _, err := repo.ReadManifest(ctx, h.repo, e); {
	case errors.Is(err, store.NotFound): // pruned meanwhile
		return time.Time{}, nil
	case object.Unusable(err), object.IsRefusal(err):
		return e.Time(), nil
	default:
		return time.Time{}, err
	}
}
