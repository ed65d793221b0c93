package plancmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// JoinOptions say how a machine joins a plan. Commands that have them use [command.State].
type JoinOptions struct {
	TakeOver bool
	CodeFile string
}

// Flags declares --take-over and --code-file.
func (o *JoinOptions) Flags() []*command.Flag {
	return []*command.Flag{
		command.Bool(&o.TakeOver, "take-over", "take the party over from a machine that is permanently lost"),
		o.CodeFlag(),
	}
}

// CodeFlag declares --code-file alone.
func (o *JoinOptions) CodeFlag() *command.Flag {
	return command.String(&o.CodeFile, "code-file",
		"`FILE` with the plan's code, - for standard input (default: asked once) [$"+command.CodeVariable+"]")
}

// Joined is a plan that this machine takes part in. All of it is authenticated.
type Joined struct {
	*Plans
	Plan   *plan.Plan
	State  *plan.State
	Runner *plan.Runner
	kind   Kind
}

// Join reads a plan, and authenticates it with the code that this machine has received. Until then, no data
// from the store is trusted. Then the one of kinds that owns the plan prepares it.
func Join(ctx context.Context, s *command.Session, id string, o JoinOptions, kinds ...Kind) (*Joined, error) {
	given, err := givenCode(ctx, s.Call, o.CodeFile) // a typo ends the command before it does anything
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
	if all.NoLock != nil && len(j.Plan.Parties()) > 1 && j.Plan.MadeBy != command.Hostname() && !o.TakeOver {
		return nil, fail.Hint(all.NoLock, "type it on "+j.Plan.MadeBy+", which executes this plan alone")
	}
	if j.Runner, err = all.Store.Runner(ctx, j.Plan, nil); err != nil {
		return nil, err
	}
	if err := j.acceptCode(ctx, given, o.CodeFile != ""); err != nil {
		return nil, err
	}
	if j.State, err = j.Runner.State(ctx, j.Plan); err != nil {
		return nil, err
	}
	j.Runner.TakeOver, j.Runner.Hook = o.TakeOver, s.PlanHook
	j.kind = kindOf(j.Plan, kinds)
	return j, j.kind.Prepare(ctx, j)
}

// givenCode returns the code that was passed to the command; nil if none was.
func givenCode(ctx context.Context, c *command.Call, file string) (*plan.Code, error) {
	text := os.Getenv(command.CodeVariable)
	if file != "" {
		b, err := input.ReadArgument(ctx, file, c.Stdin, command.MaxCodeText)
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
func (j *Joined) acceptCode(ctx context.Context, given *plan.Code, fromFile bool) error {
	_, err := j.Runner.Code(j.Plan.ID)
	if errors.Is(err, plan.ErrNoCode) {
		err = cmp.Or(j.Runner.RefuseUntagged(ctx, j.Plan.ID), err)
	}
	switch {
	case err != nil && !errors.Is(err, plan.ErrNoCode):
		return err
	case err == nil && !fromFile:
		return nil
	case given != nil:
		return j.Runner.Accept(ctx, j.Plan, *given)
	case !j.Interactive():
		return err
	}
	for range command.CodeTries {
		var text string
		text, err = command.Typed(ctx, j.Call, func() (string, error) {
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
func InferEtcd(s *command.Session, p *plan.Plan) (err error) {
	m := s.Machine()
	for i := 0; i < len(m.Etcds) && len(m.Etcds) > 1 && !s.Given(&s.Flags.Etcd); i++ {
		if id, _ := m.Whose(&m.Etcds[i]); membership.ID(id.Cluster).String() == p.Cluster {
			s.Target = command.Target{Etcd: m.Etcds[i].Name, Cluster: s.ClusterName()}
			err = s.Reconfigure()
		}
	}
	return err
}

// partyOptions are those of a command that runs as one party of a plan of any kind.
type partyOptions struct {
	kinds []Kind
	party string
	join  JoinOptions
}

func (o *partyOptions) flags() []*command.Flag {
	all := append([]*command.Flag{
		command.String(&o.party, "party", "run as party `NAME` (default: inferred if unambiguous)"),
	}, o.join.Flags()...)
	for _, k := range o.kinds {
		own, _ := k.Flags()
		all = append(all, own...)
	}
	return all
}

// joinParty joins the plan in the argument as the named party, or as the one that its kind infers.
func (o *partyOptions) joinParty(ctx context.Context, s *command.Session) (*Joined, string, error) {
	j, err := Join(ctx, s, s.Arg(0), o.join, o.kinds...)
	if err != nil {
		return nil, "", err
	}
	if err := checkKindFlags(s.Call, j.Plan, o.kinds); err != nil || o.party != "" {
		return j, o.party, err
	}
	party, err := j.kind.Party(j)
	return j, party, err
}

// checkKindFlags refuses the flags of other kinds, which would have no effect.
func checkKindFlags(c *command.Call, p *plan.Plan, kinds []Kind) error {
	for _, k := range kinds {
		flags, plans := k.Flags()
		if k.Owns(p.Kind) || !c.Given(command.Variables(flags)...) {
			continue
		}
		var names []string
		for _, f := range flags {
			names = append(names, "--"+f.Name())
		}
		if len(names) == 1 {
			return c.Usage("%s is only for %s", names[0], plans)
		}
		return c.Usage("%s are only for %s", strings.Join(names, " and "), plans)
	}
	return nil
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
