package verify

import (
	"context"
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/term"
)

// excuseAccepted turns the findings that a person has accepted into notes.
func (l *logCheck) excuseAccepted(ctx context.Context) error {
	if len(l.verdict.Findings) == 0 {
		return nil
	}
	losses, err := timeline.ReadLosses(ctx, l.o.Repo, l.timeline)
	var open []ChangesFinding
	for _, f := range l.verdict.Findings {
		i := slices.IndexFunc(losses, func(loss timeline.Loss) bool {
			return loss.First <= f.First && f.Last <= loss.Last
		})
		if i < 0 || f.Unreadable {
			open = append(open, f)
			continue
		}
		l.notef("revisions %d to %d are lost, as accepted on %s at %s", f.First, f.Last, losses[i].Host,
			term.Time(losses[i].At))
	}
	l.verdict.Findings = open
	return err
}
