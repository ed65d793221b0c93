package plans

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// JoinOptions say how a machine joins a plan.
type JoinOptions struct {
	TakeOver bool
	// Code is the plan's, and CodeFile a file with it. Without either, the environment or a person has it.
	Code, CodeFile string
}

// Joined is a plan that this machine takes part in. All of it is authenticated.
type Joined struct {
	*Plans
	Plan   *plan.Plan
	State  *plan.State
	Runner *plan.Runner
	Kind   Kind
}

// Join reads a plan, and authenticates it with the code that this machine has received. Until then, no data
// from the store is trusted. Then the one of kinds that owns the plan prepares it.
func Join(ctx context.Context, s *session.Session, id string, o JoinOptions, kinds ...Kind) (*Joined, error) {
	given, err := givenCode(ctx, s, o) // a typo ends the command before it does anything
	if err != nil {
		return nil, err
	}
	all, err := Find(ctx, s)
	if err != nil {
		return nil, err
	}
	j := &Joined{Plans: all}
	if j.Plan, err = all.Store.Load(ctx, id); err != nil {
		return nil, explainMissing(s, err)
	}
	all.NoLock = all.Store.CheckLock(ctx)
	if all.NoLock != nil && len(j.Plan.Parties()) > 1 && j.Plan.MadeBy != session.Hostname() && !o.TakeOver {
		return nil, fail.Hint(all.NoLock, "type it on "+j.Plan.MadeBy+", which executes this plan alone")
	}
	if j.Runner, err = all.Store.Runner(ctx, j.Plan, nil); err != nil {
		return nil, err
	}
	if err := j.acceptCode(ctx, given, o.Code+o.CodeFile != ""); err != nil {
		return nil, err
	}
	if j.State, err = j.Runner.State(ctx, j.Plan); err != nil {
		return nil, err
	}
	j.Runner.TakeOver, j.Runner.Hook = o.TakeOver, s.PlanHook
	j.Kind = KindOf(j.Plan, kinds)
	return j, j.Kind.Prepare(ctx, j)
}

// givenCode returns the code that was passed to the command; nil if none was.
func givenCode(ctx context.Context, c *session.Session, o JoinOptions) (*plan.Code, error) {
	text := cmp.Or(o.Code, os.Getenv(session.CodeVariable))
	if o.CodeFile != "" {
		b, err := input.ReadArgument(ctx, o.CodeFile, c.Stdin, session.MaxCodeText)
		if err != nil {
			return nil, fail.New(fail.Usage, fmt.Errorf("read the plan code: %w", err),
				"--code-file FILE, or - for standard input")
		}
		text = string(b)
	} else if text == "" {
		return nil, nil
	}
	code, err := plan.ParseCode(text)
	return &code, err
}

// acceptCode gives the runner the plan's code, unless this machine has it already. Then a code in the
// environment may be that of another plan.
func (j *Joined) acceptCode(ctx context.Context, given *plan.Code, isNamed bool) error {
	_, err := j.Runner.Code(j.Plan.ID)
	if errors.Is(err, plan.ErrNoCode) {
		err = cmp.Or(j.Runner.RefuseUntagged(ctx, j.Plan.ID), err)
	}
	switch {
	case err != nil && !errors.Is(err, plan.ErrNoCode):
		return err
	case err == nil && !isNamed:
		return nil
	case given != nil:
		return j.Runner.Accept(ctx, j.Plan, *given)
	case !j.Interactive():
		return err
	}
	for range session.CodeTries {
		var text string
		text, err = session.Typed(ctx, j.Session, func() (string, error) {
			return term.Ask(j.Stdin, j.Stderr,
				fmt.Sprintf("Code of plan %s (printed where the plan was made):", j.Plan.ID))
		})
		if err != nil {
			return err
		}
		var code plan.Code
		if code, err = plan.ParseCode(text); err == nil {
			return j.Runner.Accept(ctx, j.Plan, code)
		}
		j.Note("%v", err)
	}
	return err
}

// InferEtcd chooses the etcd of a plan's cluster on a machine that has several.
func InferEtcd(s *session.Session, p *plan.Plan) (err error) {
	m := s.Machine()
	for i := 0; i < len(m.Etcds) && len(m.Etcds) > 1 && !s.IsSet(session.Etcd); i++ {
		if id, _ := m.Whose(&m.Etcds[i]); membership.ID(id.Cluster).String() == p.Cluster {
			s.Target = session.Target{Etcd: m.Etcds[i].Name, Cluster: s.ClusterName()}
			err = s.Reconfigure()
		}
	}
	return err
}

// CheckParties returns an error for a name that is not a party of the plan.
func (j *Joined) CheckParties(names []string) error {
	p := j.Plan
	for _, party := range names {
		if len(p.Of(party)) == 0 {
			return fail.New(fail.Usage, fmt.Errorf("plan %s has no party %q", p.ID, party),
				"its parties: "+strings.Join(p.Parties(), ", "))
		}
	}
	return nil
}
