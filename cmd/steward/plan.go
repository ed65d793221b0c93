package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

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

const (
	codeVariable = "STEWARD_PLAN_CODE"
	maxCodeText  = 1 << 10
	codeTries    = 3
	// defaultState belongs to root alone. The user of stewardd owns /var/lib/steward, and could replace a
	// journal there.
	defaultState = "/var/lib/steward-root"
	// notAuthenticated is printed below everything that was read without the plan's code.
	notAuthenticated = "not authenticated: anyone with write access to the store could have written this"
)

// planActions returns the actions of a plan's steps on this machine. Tests have plans of their own.
var planActions = func(ctx context.Context, j *joined) (plan.Actions, error) {
	if j.plan.Kind == cluster.Kind {
		return j.restoreActions(ctx)
	}
	if rollout.Command(j.plan.Kind) != "" || j.plan.Kind == upgrade.Kind {
		return nil, nil // they depend on the party
	}
	site, err := j.site()
	if err != nil {
		return nil, err
	}
	cl, err := j.cluster()
	if err != nil {
		return nil, err
	}
	return site.Actions(), operate.ReachAsMember(site, *cl, j.plan)
}

// planHook is the [plan.Runner.Hook] of restores and TLS plans. Only tests set it.
var planHook func(point string)

func stateFlag() cli.Flag {
	return textFlag("state-dir",
		"`DIR` for journals and codes of plans, which only root can change (default: "+
			defaultState+") [$STEWARD_STATE]")
}

// partyFlags are those of every command that executes a part of a plan.
func partyFlags() []cli.Flag {
	return []cli.Flag{
		textFlag("party", "run as party `NAME` (default: inferred if unambiguous)"),
		boolFlag("take-over", "take the party over from a machine that is permanently lost"),
		textFlag("code-file", "`FILE` with the plan's code, - for standard input (default: asked once) [$"+
			codeVariable+"]"),
		stateFlag(),
	}
}

// stateDir returns the directory for journals and codes. It is absolute, since locks contain it.
func (c *call) stateDir() string {
	dir := c.value("state-dir", "STEWARD_STATE")
	if dir == "" {
		return defaultState
	}
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// plans are the plans of the cluster, in its repository.
type plans struct {
	*session
	store *planstore.Store
}

func (s *session) openPlans(ctx context.Context) (*plans, error) {
	r, err := s.repository(ctx)
	if err != nil {
		return nil, err
	}
	return &plans{s, planstore.Open(r, s.stateDir(), s.note)}, nil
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
func (s *session) joinPlan(ctx context.Context, id string) (*joined, error) {
	given, err := s.givenCode(ctx) // a typo ends the command before it does anything
	if err != nil {
		return nil, err
	}
	all, err := s.openPlans(ctx)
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
func (s *session) joinParty(ctx context.Context) (j *joined, party string, err error) {
	if j, err = s.joinPlan(ctx, s.Args().First()); err != nil {
		return nil, "", err
	}
	isTLS := rollout.Command(j.plan.Kind) != ""
	switch party = s.String("party"); {
	case !isTLS && (s.IsSet("confirm") || s.IsSet("ignore-client")):
		err = s.usage("--confirm and --ignore-client are only for TLS plans")
	case party == "" && isTLS:
		party, err = rolloutParty(j.plan)
	case party == "" && j.plan.Kind != upgrade.Kind: // an upgrade infers it from the member
		party, err = j.store.Party(j.plan, j.state)
	}
	return j, party, err
}

// givenCode returns the code that was passed to the command; nil if none was.
func (c *call) givenCode(ctx context.Context) (*plan.Code, error) {
	text := os.Getenv(codeVariable)
	if file := c.String("code-file"); file != "" {
		b, err := input.ReadArgument(ctx, file, c.stdin, maxCodeText)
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
	case !j.interactive():
		return err
	}
	for range codeTries {
		var text string
		text, err = typed(ctx, j.call, func() (string, error) {
			return term.Ask(j.stdin, j.stderr,
				fmt.Sprintf("Code of plan %s (printed where the plan was made):", j.plan.ID))
		})
		if err != nil {
			return err
		}
		var code plan.Code
		if code, err = plan.ParseCode(text); err == nil {
			return j.runner.Accept(ctx, j.plan, code)
		}
		j.note("%v", err)
	}
	return err
}

// confirmPlan is confirm with a hint that shows the plan.
func (j *joined) confirmPlan(ctx context.Context, question string) error {
	err := j.confirm(ctx, question)
	if fail.ExitCode(err) == fail.Usage {
		return fail.New(fail.Usage, err, "add --yes to proceed; to see the plan: steward plan show "+
			j.plan.ID)
	}
	return err
}
