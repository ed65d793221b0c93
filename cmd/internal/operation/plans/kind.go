package plans

import (
	"context"

	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// A Kind is what differs between the plans of different commands. A new one embeds [Base], implements Owns
// and Prepare, and is passed to `steward plan`.
type Kind interface {
	// Owns reports whether a value of [plan.Plan.Kind] is of this kind.
	Owns(name string) bool
	// Describe adds lines above the steps of a plan, which may not be authenticated.
	Describe(page *term.Page, p *plan.Plan)

	// Prepare gives the runner its actions. Those that depend on the party are left to Run and Rollback.
	Prepare(ctx context.Context, j *Joined) error
	// Party returns the party for Run and Rollback if the user has named none.
	Party(j *Joined) (string, error)
	// Run asks, executes a party, and answers.
	Run(ctx context.Context, j *Joined, party string) error
	// Rollback calls [Joined.Rollback].
	Rollback(ctx context.Context, j *Joined, party string, lost Lost) error

	// AfterRollback cleans up once this machine has undone its part. With finished, all others have too.
	AfterRollback(ctx context.Context, j *Joined, finished bool) error
	// AfterClose cleans up after an abandoned plan, which may not be authenticated.
	AfterClose(ctx context.Context, all *Plans, p *plan.Plan) error
}

// Base has the defaults of a [Kind].
type Base struct{}

// Describe adds nothing.
func (Base) Describe(*term.Page, *plan.Plan) {}

// Prepare gives the runner no actions.
func (Base) Prepare(context.Context, *Joined) error { return nil }

// Party returns the only party that this machine can be.
func (Base) Party(j *Joined) (string, error) { return j.Store.Party(j.Plan, j.State) }

// Run answers with the plan's status.
func (Base) Run(ctx context.Context, j *Joined, party string) error {
	if err := j.ConfirmSteps(ctx, party); err != nil {
		return err
	}
	return j.RunPart(ctx, j.Runner, j.Plan, party)
}

// Rollback uses the actions of Prepare.
func (Base) Rollback(ctx context.Context, j *Joined, party string, lost Lost) error {
	return j.Rollback(ctx, party, lost)
}

// AfterRollback does nothing.
func (Base) AfterRollback(context.Context, *Joined, bool) error { return nil }

// AfterClose does nothing.
func (Base) AfterClose(context.Context, *Plans, *plan.Plan) error { return nil }

// unknownKind lets the plan of a newer version be shown and closed. The runner refuses its steps.
type unknownKind struct{ Base }

func (unknownKind) Owns(string) bool { return false }

// KindOf returns the one of kinds that owns a plan.
func KindOf(p *plan.Plan, kinds []Kind) Kind {
	for _, k := range kinds {
		if k.Owns(p.Kind) {
			return k
		}
	}
	return unknownKind{}
}
