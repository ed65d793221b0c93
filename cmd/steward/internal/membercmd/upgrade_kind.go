package membercmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/membership/upgrade"
)

// UpgradeKind returns the kind of the plans that change etcd's version.
func UpgradeKind() plancmd.Kind { return upgradeKind{} }

type upgradeKind struct {
	plancmd.Base
	source upgrade.Source // zero for the one that this machine remembers
}

func (upgradeKind) Owns(name string) bool { return name == upgrade.Kind }

// Party leaves it to joinPart, for which "" is the party of this machine's member.
func (upgradeKind) Party(*plancmd.Joined) (string, error) { return "", nil }

// joinPart gives the runner the actions of a party. The caller closes the part.
func (k upgradeKind) joinPart(j *plancmd.Joined, party string) (*upgrade.Part, error) {
	if err := plancmd.InferEtcd(j.Session, j.Plan); err != nil {
		return nil, err
	}
	access, err := j.Access()
	if err != nil {
		return nil, err
	}
	site := &upgrade.Site{
		Control: control.New(j.Machine()), Access: access, Source: k.source,
		Backup: j.BackupNow, Say: j.Note, Output: j.Stderr,
	}
	return site.Join(j.Runner, j.Plan, party)
}

func (k upgradeKind) Run(ctx context.Context, j *plancmd.Joined, party string) error {
	part, err := k.joinPart(j, party)
	if err != nil {
		return err
	}
	defer part.Close()
	if party = part.Party(); !j.State.Phase.Finished() && !j.Store.Executes(j.State, party) {
		lines, warnings, err := part.Inspect(ctx)
		if err != nil {
			return err
		}
		if err := j.Preview(func(page *term.Page) {
			plancmd.PrintPlan(page, j.Plan, k)
			page.Line("")
			for _, line := range lines {
				page.Line("here: %s", line)
			}
			page.Warn(warnings...)
		}); err != nil {
			return err
		}
		if err := j.ConfirmPlan(ctx, "Execute the steps of "+party+" on this machine?"); err != nil {
			return err
		}
	}
	if err := part.Run(ctx); err != nil {
		if ctx.Err() != nil {
			j.Note("the plan stays open: repeat this command; before the last restart, you can also run: %s",
				hint.F("{steward plan rollback %s}", j.Plan.ID))
		}
		return err
	}
	return j.ShowStatus(ctx, j.Plan.ID)
}

func (k upgradeKind) Rollback(ctx context.Context, j *plancmd.Joined, party string, lost plancmd.Lost) error {
	part, err := k.joinPart(j, party)
	if err != nil {
		return err
	}
	defer part.Close()
	return j.Rollback(ctx, part.Party(), lost)
}
