package plan

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// A pointer names the newest plan of the cluster: one document, changed by compare-and-swap, so that only one
// of two operators opens a plan. A plan whose ID it never had was never opened: none of its steps ever
// begins.
type pointer struct {
	Plan  string    `json:"plan"`
	Nonce string    `json:"nonce"`
	At    time.Time `json:"at"`
	Host  string    `json:"host"`
	// Abandoned is why a plan was closed whose own documents cannot be read.
	Abandoned string `json:"abandoned,omitempty"`
}

const maxPointer = 64 << 10

func readPointer(ctx context.Context, b Board) (pointer, string, error) {
	doc, version, err := b.Read(ctx, openName)
	var ptr pointer
	if err == nil && version != "" {
		err = strictly(doc[:min(len(doc), maxPointer)], &ptr)
		if err == nil && !idForm.MatchString(ptr.Plan) {
			err = fmt.Errorf("%.80q is not a plan ID", ptr.Plan)
		}
	}
	if err != nil {
		return pointer{}, "", fmt.Errorf("read which plan is open: %w", err)
	}
	return ptr, version, nil
}

// writePointer names a plan as the newest. It returns false if another machine was faster.
func (r *Runner) writePointer(ctx context.Context, version, id, abandoned string) (bool, error) {
	doc, err := json.Marshal(pointer{
		Plan: id, Nonce: rand.Text(), At: r.Clock.now(), Host: r.Machine.Host, Abandoned: abandoned,
	})
	if err != nil {
		return false, err
	}
	return writeDocument(ctx, r.Board, openName, version, doc)
}

// checkNewest returns an error if the plan was never opened, or if a party has something left to do although
// another plan was opened since: then the state is an old copy, or only an action can tell whether it still
// fits.
func (l *ledger) checkNewest(ctx context.Context, party string) error {
	return l.retryAway(ctx, func() error {
		p := l.plan
		st, version, err := l.readState(ctx)
		if err != nil || version != "" && !st.hasWork(p, party) {
			return err
		}
		ptr, _, err := readPointer(ctx, l.Board)
		switch {
		case err != nil || ptr.Plan == p.ID && ptr.Abandoned == "":
			return err
		case ptr.Plan == p.ID:
			return fail.Refused(fmt.Errorf("plan %s was closed: %s", p.ID, ptr.Abandoned), "make a new one")
		case version == "":
			return fail.Refused(fmt.Errorf("plan %s was never opened", p.ID),
				"make it again; nothing of it was done")
		case st.Phase == Done:
			return l.checkLate(ctx, party, st, ptr.Plan)
		case ptr.Plan == "": // the pointer is lost, so no other plan was opened
			return nil
		}
		return fail.Refused(fmt.Errorf(
			"plan %s is %s, but plan %s was opened since: the store has an old copy of it",
			p.ID, st.Phase, ptr.Plan), inspectAndClose(p.ID))
	})
}

// checkLate asks the actions whether the steps that a party has left of a plan that is done still fit, after
// another plan was opened.
func (l *ledger) checkLate(ctx context.Context, party string, st *State, since string) error {
	for _, step := range l.plan.Of(party) {
		if st.markOf(step.Name) == DoneOK {
			continue
		}
		why := errors.New("its remaining steps may no longer apply")
		if late := l.Actions[step.Action].Late; late != nil {
			why = late(ctx, &Task{Plan: l.plan, Step: step, Again: st.markOf(step.Name) != "", say: l.say})
		}
		if why != nil {
			return fail.Refused(fmt.Errorf("plan %s is done, and plan %s was opened since: %w", l.plan.ID,
				since, why), fail.AdviceOf(why).Or(
				hint.F("see which steps are left, and inspect this host: {steward plan status %s}", l.plan.ID)))
		}
	}
	return nil
}

// hasWork reports whether a party has anything to do or undo.
func (s *State) hasWork(p *Plan, party string) bool {
	switch s.Phase {
	case Open, RollingBack:
		return party != ""
	case Done:
		return slices.ContainsFunc(p.Of(party), func(step Step) bool { return s.markOf(step.Name) != DoneOK })
	}
	return false
}
