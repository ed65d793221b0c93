package plancmd

import (
	"context"
	"fmt"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

type closeOptions struct {
	kinds  []plans.Kind
	reason string
}

func closeCommand(kinds []plans.Kind) *command.Spec {
	o := &closeOptions{kinds: kinds}
	return &command.Spec{
		Name: "close", Args: "PLAN", Summary: "abandon an unfinished plan without undoing it",
		Usage: "steward plan close PLAN --force REASON [flags]",
		Help: `Steps that have begun are not undone; "steward plan status PLAN" still shows them, with the
reason. No host begins or undoes another step, and a new plan can be made. To undo a plan, use rollback
instead.`,
		Examples: []string{`steward plan close member-replace-0123456789abcdef \
  --force "m4 burned down; m2 was cleaned up by hand"`},
		Flags:   []*command.Flag{command.String(&o.reason, "force", "`REASON`, which is recorded in the plan")},
		Uses:    command.Store | command.State,
		Changes: session.ChangesSystem,
		Run:     o.run,
	}
}

func (o *closeOptions) run(ctx context.Context, s *command.Call) error {
	id := s.Arg(0)
	if o.reason == "" {
		return fail.New(fail.Usage, fmt.Errorf("abandoning plan %s needs a reason", id),
			hint.F("--force REASON; or undo it: {steward plan rollback %s}", id))
	}
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return err
	}
	if err := all.Store.Close(ctx, id, o.reason); err != nil {
		return err
	}
	s.Note("plan %s is abandoned", id)
	if p, err := all.Store.Load(ctx, id); err == nil {
		if err := plans.KindOf(p, o.kinds).AfterClose(ctx, all, p); err != nil {
			return err
		}
	}
	if st, err := all.Store.Status(ctx, id); err == nil {
		for _, step := range st.Underway() {
			s.Warn("step %s has begun on %s and has not ended: make sure that it is not running any more before you make another plan",
				step.Name, step.Host)
		}
	}
	return nil
}
