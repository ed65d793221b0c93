package session

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/term"
)

// The warning of a step's plan reaches the screen and the answer, although nobody is shown that plan.
func TestAnswerHasWarningsOfSteps(t *testing.T) {
	t.Parallel()
	var stdout, stderr strings.Builder
	s := New(Env{Stdout: &stdout, Stderr: &stderr, Sources: config.Options{Root: t.TempDir()}})
	s.Operation, s.Flags = Operation{IsBare: true, HasPlan: true}, &Flags{Yes: true, Output: "json"}
	err := s.Run(t.Context(), func(ctx context.Context) error {
		step := s.Step(Operation{IsBare: true}, s.Shared())
		step.Stdout = io.Discard
		err := step.Run(ctx, func(context.Context) error {
			return step.PreviewUnlessYes(func(p *term.Page) { p.Warn("history is lost") })
		})
		if err != nil {
			return err
		}
		return s.Answer(struct{}{}, nil)
	})
	var got struct{ Warnings []string }
	if err != nil || json.Unmarshal([]byte(stdout.String()), &got) != nil ||
		!slices.Equal(got.Warnings, []string{"history is lost"}) ||
		strings.Count(stderr.String(), "warning: history is lost") != 1 {
		t.Errorf("error %v, answer %s, screen:\n%s", err, &stdout, &stderr)
	}
}

// TestStepOpensItsStore: no parser is involved, and a step's own settings do not reach its caller.
func TestStepOpensItsStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := New(Env{Sources: config.Options{Root: t.TempDir()}})
	s.Set(Store, dir)
	step := s.Step(Operation{NoEtcd: true}, s.Shared())
	step.Set(Cluster, "events")
	err := step.Run(t.Context(), func(ctx context.Context) error {
		_, err := step.Repository(ctx)
		return err
	})
	if err != nil || step.Config.Store != dir || step.ClusterName() != "events" || s.ClusterName() != "" {
		t.Errorf("got %v for %q, and the caller has %q", err, step.ClusterName(), s.ClusterName())
	}
}

// A step's dry run warns only if no real step follows, which would repeat the warning.
func TestDryStepWarns(t *testing.T) {
	t.Parallel()
	for isDryRun, want := range map[bool]string{true: "warning: two voters are left\n", false: ""} {
		var stderr strings.Builder
		s := New(Env{Stderr: &stderr, Sources: config.Options{Root: t.TempDir()}})
		s.Operation, s.Flags = Operation{IsBare: true, HasPlan: true}, &Flags{}
		s.Manner.IsDryRun = isDryRun
		err := s.Run(t.Context(), func(ctx context.Context) error {
			step := s.Step(Operation{IsBare: true}, s.Shared())
			step.Stdout, step.Flags.DryRun = io.Discard, true
			return step.Run(ctx, func(context.Context) error {
				return step.Answer(nil, func(p *term.Page) { p.Warn("two voters are left") })
			})
		})
		if err != nil || stderr.String() != want {
			t.Errorf("dry run: %v, error %v, screen:\n%s", isDryRun, err, &stderr)
		}
	}
}
