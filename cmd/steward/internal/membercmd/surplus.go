package membercmd

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/cmd/internal/incident/surplus"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/act"
	"etcd-steward/membership/step"
)

// guardData returns the check that precedes the renaming of this machine's data. accepted says that a person
// has given a reason for the change.
func guardData(s *command.Session, site *act.Site, p *plan.Plan, accepted bool) func(context.Context) error {
	warned := false
	return func(ctx context.Context) error {
		b, err := membership.BasisOf(*p)
		if err != nil || warned || !site.Host.Is(b.Removed()) {
			return err
		}
		access := site.Access
		access.Endpoints = slices.Concat(b.Endpoints(), access.Endpoints)
		v, err := probe.Look(ctx, access, probe.Options{})
		if err != nil {
			return err
		}
		own, _ := site.Host.Machine.Etcd(site.Host.Etcd) // without one, there is no data
		found := surplus.Find(ctx, site.Host.Machine, own, access, v)
		if found == nil {
			return nil
		}
		// A member that answers is replaced only with a reason, and is not watched for its death.
		_, wasSilent := p.Step(step.ConfirmDead)
		wasForced := p.Kind == membership.KindReplace && !wasSilent
		if accepted || wasForced || site.Host.SetAside || found.IsExplained(ctx, s.Silent().Repository) {
			s.Note("WARNING: %v; they stay only in that directory, which is renamed", found)
			warned = true
			return nil
		}
		return fail.Refused(fmt.Errorf("refused: the cluster has lost data: %v", found),
			hint.F(`%s; to give them up, add --force "REASON", or --set-aside when joining`, found.Save()))
	}
}
