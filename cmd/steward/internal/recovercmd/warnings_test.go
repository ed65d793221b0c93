package recovercmd

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/term"
)

// The warning of a step's plan reaches the screen and the answer, although nobody is shown that plan.
func TestAnswerHasWarningsOfSteps(t *testing.T) {
	t.Parallel()
	execute := func(ctx context.Context, env command.Env, run func(*command.Call) error,
		flags ...string,
	) error {
		spec := &command.Spec{
			Name: "steward", Uses: command.Asking,
			RunBare: func(_ context.Context, c *command.Call) error { return run(c) },
		}
		c, err := command.NewTree(spec, env).Parse(flags...)
		if err != nil {
			return err
		}
		return c.Execute(ctx)
	}
	step := func(ctx context.Context, env command.Env, _ []string) error {
		return execute(ctx, env, func(c *command.Call) error {
			return c.PreviewUnlessYes(func(p *term.Page) { p.Warn("history is lost") })
		}, "--yes")
	}
	var stdout, stderr strings.Builder
	env := command.Env{Stdout: &stdout, Stderr: &stderr, Sources: config.Options{Root: t.TempDir()}}
	err := execute(t.Context(), env, func(c *command.Call) error {
		m := &master{Worker: &local.Machine{Call: c, Run: step}, call: c}
		order := local.Step{Order: recovery.Order{Action: recovery.FreeSpace}}
		if _, err := m.Do(t.Context(), order, local.Secrets{}, ignorePlan); err != nil {
			return err
		}
		return c.Answer(report{}, nil)
	}, "--yes", "-o", "json")
	var got struct{ Warnings []string }
	if err != nil || json.Unmarshal([]byte(stdout.String()), &got) != nil ||
		!slices.Equal(got.Warnings, []string{"history is lost"}) ||
		strings.Count(stderr.String(), "warning: history is lost") != 1 {
		t.Errorf("error %v, answer %s, screen:\n%s", err, &stdout, &stderr)
	}
}
