package main

import (
	"context"
	"fmt"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/cluster"
)

func restoreRunCommand() *cli.Command {
	return &cli.Command{
		Name:      "run",
		Usage:     "execute or resume this master's part of the restore that is planned",
		ArgsUsage: "[PLAN]",
		Description: `Finds the open plan, asks for the code that ` + "`steward restore plan`" + ` printed, and executes the part of this machine's member. After a crash,
an error or Ctrl-C, the same command resumes.
With --single, it needs no plan: it restores a cluster of this machine's member alone.

   steward restore run
   steward restore run --single --to-time "10 minutes ago"`,
		Flags:  append(append(pointFlags(), restorePlanFlags()...), partyFlags()[1:3]...),
		Action: configured(restoreRun),
	}
}

func restoreRun(ctx context.Context, s *session) error {
	if s.Bool("single") {
		if s.NArg() > 0 {
			return s.usage("--single makes a plan of its own: it cannot be combined with PLAN")
		}
		return restoreCluster(ctx, s, true)
	}
	if s.IsSet("map") || s.IsSet("clone") {
		return s.usage("--map and --clone need --single here: an open plan already has its addresses")
	}
	boundMemory()
	j, err := joinRestore(ctx, s)
	if err != nil {
		return err
	}
	party, err := j.memberHere()
	if err != nil {
		return err
	}
	if err := checkConfigured(host.Detect("/"), s.String("etcd")); err != nil {
		return err
	}
	question := fmt.Sprintf("Restore this master (%s)? Once all masters are ready, this stops its control "+
		"plane and etcd.", party)
	if err := j.confirmPart(ctx, party, question); err != nil {
		return err
	}
	return j.runRestore(ctx, j.runner, j.plan, party)
}

// joinRestore is joinPlan for the restore that is in progress, or the one that the argument names.
func joinRestore(ctx context.Context, s *session) (*joined, error) {
	id, err := restoreInProgress(ctx, s)
	if err != nil {
		return nil, err
	}
	j, err := s.joinPlan(ctx, id)
	if err == nil {
		j.runner.Invitation = s.invitation
	}
	return j, err
}

// memberHere returns the party of the member that this machine has.
func (j *joined) memberHere() (string, error) {
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return "", err
	}
	var own []string // as etcd has them: its names may not resolve now, or its addresses be translated
	if e, err := host.Detect("/").Etcd(j.String("etcd")); err == nil {
		own = e.URLs("initial-advertise-peer-urls")
	}
	for _, m := range b.Members {
		for _, u := range m.PeerURLs {
			if address.In(own, u) || address.CheckHere(u) == nil {
				return b.Party(m), nil
			}
		}
	}
	return "", fail.Refused(fmt.Errorf("no member of plan %s has an address of this machine", j.plan.ID),
		"steward plan show "+j.plan.ID+" lists the members; run it on their machines")
}

// restoreActions returns the actions of a restore that another machine has planned.
func (j *joined) restoreActions(ctx context.Context) (plan.Actions, error) {
	b, err := cluster.BasisOf(j.plan)
	if err != nil {
		return nil, err
	}
	j.vouched = b.Signers
	keys, err := j.useReadingRights(ctx)
	if err != nil {
		return nil, err
	}
	site, err := restoreSite(ctx, j.session)
	if err != nil {
		return nil, err
	}
	if p := site.Repo.Trust(); b.AllowUnsigned != "" {
		p.AllowUnsigned = b.AllowUnsigned
	}
	site.Identities = func(ctx context.Context, p *plan.Plan) ([]age.Identity, error) {
		ids, err := j.identities()
		if keys != nil {
			ids = append(ids, keys)
		}
		return ids, err
	}
	return site.Actions(), nil
}

func restoreStatusCommand() *cli.Command {
	c := planStatusCommand()
	c.Usage = "show the progress of the restore on all masters"
	c.Description = "The same as `steward plan status`.\n\n   steward restore status --watch"
	return c
}

func restoreRollbackCommand() *cli.Command {
	return &cli.Command{
		Name:      "rollback",
		Usage:     "undo this master's part of the restore: the old data, configuration and processes return",
		ArgsUsage: "[PLAN]",
		Description: `Type it on every master. It is refused once an API server may have started on the restored cluster: then restore another moment.

   steward restore rollback`,
		Flags: append(partyFlags()[1:], withoutPartyFlags()...),
		Action: configured(func(ctx context.Context, s *session) error {
			j, err := joinRestore(ctx, s)
			if err != nil {
				return err
			}
			party, err := j.memberHere()
			if err != nil {
				return err
			}
			lost := s.StringSlice("without")
			if err := j.checkLost(lost); err != nil {
				return err
			}
			return j.rollback(ctx, party, lost)
		}),
	}
}
