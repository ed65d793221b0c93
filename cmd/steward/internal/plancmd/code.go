package plancmd

import (
	"context"
	"errors"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

func codeCommand() *command.Spec {
	return &command.Spec{
		Name: "code", Args: "[PLAN]", Summary: "print the code that the other machines of a plan ask for",
		Help: `Run it on the machine that made the plan, also while that command still waits. Without PLAN,
it takes the open plan, and exits with 3 if there is none yet. Keep the code secret until the plan is finished.`,
		Examples: []string{"steward plan code", "steward plan code -o json"},
		Uses:     command.Store | command.State,
		Run:      showCode,
	}
}

type codeAnswer struct {
	Plan    string   `json:"plan"`
	Kind    string   `json:"kind"`
	Parties []string `json:"parties"`
	Code    string   `json:"code"`
}

func showCode(ctx context.Context, s *command.Session) error {
	all, err := Find(ctx, s)
	if err != nil {
		return err
	}
	id := s.Arg(0)
	if id == "" {
		current, err := all.Store.Current(ctx)
		if err != nil {
			return err
		}
		if id = current.ID; !current.Open {
			return fail.New(fail.Wanting, errors.New("no plan is open"), hint.F("{steward plan list}"))
		}
	}
	p, err := all.Store.Load(ctx, id)
	if err != nil {
		return explainMissing(s, err)
	}
	code, err := all.Store.Code(id)
	if err != nil {
		return fail.Hint(err, "run this as root on the machine that made the plan")
	}
	a := codeAnswer{Plan: id, Kind: p.Kind, Parties: p.Parties(), Code: code.Reveal()}
	return s.Answer(a, func(page *term.Page) { page.Line("%s", a.Code) })
}
