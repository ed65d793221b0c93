package checkup

import (
	"context"
	"fmt"

	"etcd-steward/backup/coord"
	"etcd-steward/internal/term"
)

// readRehearsal adds the state of the drills, and of the checks of the identity.
func (r reader) readRehearsal(ctx context.Context) error {
	out, l := &r.Backup.Rehearsal, r.Listing
	if d, ok := coord.LastProvenDrill(l.Drills); ok {
		out.Proven, out.RestoreSeconds = d.At, d.RestoreSeconds
	}
	if d, ok := coord.StandingDrillFailure(l.Drills); ok {
		out.Failure = fmt.Sprintf("%s on %s: %s", term.Time(d.At), d.Host, d.Problem)
	}
	id, ok := r.repo.Identity()
	if !ok || r.Newest == nil || !r.Newest.Object.Encrypted() {
		return nil
	}
	check, err := r.repo.Marks().LastIdentityCheck(ctx)
	if out.IdentitySince, out.IdentityChecked = check.At, !check.At.IsZero(); !out.IdentityChecked {
		out.IdentitySince = id.Created
	}
	return err
}
