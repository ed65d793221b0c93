package members

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
	"etcd-steward/restore/survivor"
)

// electionTime is how long the others may lack a leader after a member has stopped.
const electionTime = 15 * time.Second

// guardData returns the check that precedes the renaming of this machine's data. accepted says that a person
// has given a reason for the change.
func guardData(s *session.Session, site *change.Site, p *plan.Plan, accepted bool,
) func(context.Context) error {
	warned := false
	return func(ctx context.Context) error {
		b, err := membership.BasisOf(*p)
		if err != nil || warned || !site.Host.Is(b.Removed()) {
			return err
		}
		access := site.Access
		access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
		own, _ := site.Host.Machine.Etcd(site.Host.Etcd) // without one, there is no data
		var found survivor.Surplus
		_, err = wait.Until(ctx, time.Second, electionTime, func() (bool, error) {
			v, err := probe.Look(ctx, access, probe.Options{})
			if err == nil {
				found = survivor.FindSurplus(ctx, site.Host.Machine, own, access, v)
			}
			return !found.IsUnread(), err
		})
		if err != nil || found.State == fact.Absent {
			return err
		}
		// A member that answers is replaced only with a reason, and is not watched for its death.
		_, wasSilent := p.Step(membership.ActionConfirmDead)
		wasForced := p.Kind == membership.KindReplace && !wasSilent
		if accepted || wasForced || site.Host.SetAside || found.IsExplained(ctx, s.Silent().Repository) {
			s.Alert("%v; they stay only in that directory, which is renamed", found)
			warned = true
			return nil
		}
		if found.IsUnread() {
			return fail.Refused(fmt.Errorf("refused: %v", found),
				hint.F(`type the command again; to give them up, add --force "REASON", or --set-aside when joining`))
		}
		return fail.Refused(fmt.Errorf("refused: the cluster has lost data: %v", found),
			hint.F(`%s; to give them up, add --force "REASON", or --set-aside when joining`, found.Save()))
	}
}
