package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/planstore"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership/operate"
	"etcd-steward/membership/pki/rollout"
	"etcd-steward/membership/upgrade"
	"etcd-steward/restore/cluster"
)

// planActions returns the actions of a plan's steps on this machine. Tests have plans of their own.
var planActions = func(ctx context.Context, j *joined) (plan.Actions, error) {
	if j.plan.Kind == cluster.Kind {
		return j.restoreActions(ctx)
	}
	if rollout.Command(j.plan.Kind) != "" || j.plan.Kind == upgrade.Kind {
		return nil, nil // they depend on the party
	}
	site, err := j.Site()
	if err != nil {
		return nil, err
	}
	cl, err := j.Cluster()
	if err != nil {
		return nil, err
	}
	return site.Actions(), operate.ReachAsMember(site, *cl, j.plan)
}

// planHook is the [plan.Runner.Hook] of restores and TLS plans. Only tests set it.
var planHook func(point string)

// partyFlags are those of every command that executes a part of a plan.
func partyFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("party", "run as party `NAME` (default: inferred if unambiguous)"),
		command.BoolFlag("take-over", "take the party over from a machine that is permanently lost"),
		command.TextFlag("code-file", "`FILE` with the plan's code, - for standard input (default: asked once) [$"+
			command.CodeVariable+"]"),
		command.StateFlag(),
	}
}

// plans are the plans of the cluster, in its repository.
type plans struct {
	*command.Session
	store *planstore.Store
}

func openPlans(ctx context.Context, s *command.Session) (*plans, error) {
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	return &plans{s, planstore.Open(r, s.StateDir(), s.Note)}, nil
}

// joined is a plan that this machine takes part in. All of it is authenticated.
type joined struct {
	*plans
	plan   *plan.Plan
	state  *plan.State
	runner *plan.Runner
}

// joinPlan reads a plan, and authenticates it with the code that this machine has
// received. Until then, no data from the store is trusted.
func joinPlan(ctx context.Context, s *command.Session, id string) (*joined, error) {
	given, err := givenCode(ctx, s.Call) // a typo ends the command before it does anything
	if err != nil {
		return nil, err
	}
	all, err := openPlans(ctx, s)
	if err != nil {
		return nil, err
	}
	j := &joined{plans: all}
	if j.plan, err = all.store.Load(ctx, id); err != nil {
		return nil, err
	}
	if j.runner, err = all.store.Runner(ctx, j.plan, nil); err != nil {
		return nil, err
	}
	if err := j.acceptCode(ctx, given); err != nil {
		return nil, err
	}
	if j.state, err = j.runner.State(ctx, j.plan); err != nil {
		return nil, err
	}
	j.runner.TakeOver, j.runner.Hook = s.Bool("take-over"), planHook
	j.runner.Actions, err = planActions(ctx, j)
	return j, err
}

// joinParty is joinPlan for a command that runs as one party: the named one, or the only one that it can be.
func joinParty(ctx context.Context, s *command.Session) (j *joined, party string, err error) {
	if j, err = joinPlan(ctx, s, s.Args().First()); err != nil {
		return nil, "", err
	}
	isTLS := rollout.Command(j.plan.Kind) != ""
	switch party = s.String("party"); {
	case !isTLS && (s.IsSet("confirm") || s.IsSet("ignore-client")):
		err = s.Usage("--confirm and --ignore-client are only for TLS plans")
	case party == "" && isTLS:
		party, err = rolloutParty(j.plan)
	case party == "" && j.plan.Kind != upgrade.Kind: // an upgrade infers it from the member
		party, err = j.store.Party(j.plan, j.state)
	}
	return j, party, err
}

// givenCode returns the code that was passed to the command; nil if none was.
func givenCode(ctx context.Context, c *command.Call) (*plan.Code, error) {
	text := os.Getenv(command.CodeVariable)
	if file := c.String("code-file"); file != "" {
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
func (j *joined) acceptCode(ctx context.Context, given *plan.Code) error {
	_, err := j.runner.Code(j.plan.ID)
	if errors.Is(err, plan.ErrNoCode) {
		err = cmp.Or(j.runner.RefuseUntagged(ctx, j.plan.ID), err)
	}
	switch {
	case err != nil && !errors.Is(err, plan.ErrNoCode):
		return err
	case err == nil && j.String("code-file") == "":
		return nil
	case given != nil:
		return j.runner.Accept(ctx, j.plan, *given)
	case !j.Interactive():
		return err
	}
	for range command.CodeTries {
		var text string
		text, err = command.Typed(ctx, j.Call, func() (string, error) {
			return term.Ask(j.Stdin, j.Stderr,
				fmt.Sprintf("Code of plan %s (printed where the plan was made):", j.plan.ID))
		})
		if err != nil {
			return err
		}
		var code plan.Code
		if code, err = plan.ParseCode(text); err == nil {
			return j.runner.Accept(ctx, j.plan, code)
		}
		j.Note("%v", err)
	}
	return err
}

// confirmPlan is confirm with a hint that shows the plan.
func (j *joined) confirmPlan(ctx context.Context, question string) error {
	err := j.Confirm(ctx, question)
	if fail.ExitCode(err) == fail.Usage {
		return fail.New(fail.Usage, err, "add --yes to proceed; to see the plan: steward plan show "+
			j.plan.ID)
	}
	return err
}
