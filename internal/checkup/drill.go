package checkup

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
)

// rehearsal returns the state of the drills, and of the checks of the identity.
func (k *Checkup) rehearsal(ctx context.Context, r *repo.Repo, l *backup.Listing) (health.Rehearsal, error) {
	var out health.Rehearsal
	if k.Config.Path() != "" {
		out.MaxAge = 2 * interval(k.Cluster.Schedules().Drill, time.Now())
		out.IdentityOnMaster = k.Cluster.Drill.AllowIdentityOnMaster ||
			k.Cluster.Standby.AllowIdentityOnMaster
	}
	if d, ok := marks.LastProven(l.Drills); ok {
		out.Proven, out.RestoreSeconds = d.At, d.RestoreSeconds
	}
	if d, ok := marks.StandingFailure(l.Drills); ok {
		out.Failure = fmt.Sprintf("%s on %s: %s", term.Time(d.At), d.Host, d.Problem)
	}
	id, ok := r.Identity()
	if !ok || len(l.Backups) == 0 || !l.Backups[0].Encrypted {
		return out, nil
	}
	check, err := r.Marks().LastIdentityCheck(ctx)
	if out.IdentitySince, out.IdentityChecked = check.At, !check.At.IsZero(); !out.IdentityChecked {
		out.IdentitySince = id.Created
	}
	return out, err
}
