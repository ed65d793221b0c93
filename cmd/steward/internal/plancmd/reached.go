package plancmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

type reachedAnswer struct {
	Reached bool   `json:"reached"`
	Reason  string `json:"reason"`
}

// AnswerReached ends a command with success because what it asks for is so already. A script can repeat it.
func AnswerReached(s *command.Session, reason string) error {
	return s.Answer(reachedAnswer{Reached: true, Reason: reason},
		func(page *term.Page) { page.Line("nothing to do: %s", reason) })
}

// LastDone returns the newest plan of a kind if it is done, and this machine took part; otherwise nil.
func (a *Plans) LastDone(ctx context.Context, kind string) *plan.Plan {
	all, _ := a.Store.List(ctx) // without them, the caller's refusal stands
	for _, p := range all {
		if !isOfKind(p.ID, kind) {
			continue
		}
		if st, err := a.Store.Status(ctx, p.ID); err == nil && st.Authenticated && st.Phase == plan.Done {
			return p.Plan
		}
		break
	}
	return nil
}
