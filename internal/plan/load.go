package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// An unreadableError means that a document of a plan is in the store, but is not what a machine of the plan
// wrote.
type unreadableError struct{ error }

func (e *unreadableError) Unwrap() error { return e.error }

// unreadable marks an error of reading as one of the document, unless the store is away.
func unreadable(ctx context.Context, b Board, err error) error {
	if b.Away(err) || ctx.Err() != nil {
		return err
	}
	return &unreadableError{err}
}

// Load reads a plan and its state, for people. Neither is authenticated: anyone who can write to the store
// can have written it. What acts on a state reads it with [Runner.State].
func Load(ctx context.Context, b Board, id string) (*Plan, *State, error) {
	p, err := readPlan(ctx, b, id)
	if err != nil {
		return nil, nil, err
	}
	st, version, err := (&ledger{Runner: &Runner{Board: b}, plan: p}).readState(ctx)
	if err == nil {
		err = st.overtake(ctx, b, version)
	}
	if err != nil {
		return p, nil, err
	}
	return p, st, nil
}

// overtake applies what was decided about an unfinished plan outside of its state: it was never opened, it
// was closed on a machine that could not write its state, or another plan was opened since.
func (s *State) overtake(ctx context.Context, b Board, version string) error {
	if version != "" && s.Phase.Finished() {
		return nil
	}
	ptr, _, err := readPointer(ctx, b)
	by := author{Machine{Host: ptr.Host}, ptr.At}
	switch {
	case err != nil:
		return err
	case ptr.Plan == s.Plan && ptr.Abandoned != "":
		s.Phase = Abandoned
		s.addEvent(by, "%s by %s: %s", abandonedBy, ptr.Host, ptr.Abandoned)
	case ptr.Plan == s.Plan:
	case version == "":
		s.Phase = ""
	case ptr.Plan != "":
		s.Phase = Abandoned
		s.addEvent(by, "%s: plan %s was opened since", abandonedBy, ptr.Plan)
	}
	return nil
}

func readPlan(ctx context.Context, b Board, id string) (*Plan, error) {
	if !idForm.MatchString(id) {
		return nil, fail.New(fail.Usage, fmt.Errorf("%.80q is not a plan ID", id), hint.F("{steward plan list}"))
	}
	d, version, err := readTagged(ctx, b, planName(id))
	if err != nil {
		return nil, unreadable(ctx, b, fmt.Errorf("read plan %s: %w", id, err))
	}
	if version == "" {
		return nil, fail.New(fail.Usage, fmt.Errorf("plan %s not found in this cluster's repository", id),
			hint.F("{steward plan list}"))
	}
	p, err := decodePlan(d.Content)
	if err == nil && p.ID != id {
		err = fail.Refused(fmt.Errorf("%w: plan %s is stored under the name of plan %s", errTampered, p.ID,
			id), "nothing was done; find out who changed it")
	}
	if err != nil {
		return nil, &unreadableError{err}
	}
	return p, nil
}

// inspectAndClose is the way out when the state of a plan cannot be trusted.
func inspectAndClose(id string) hint.Text {
	return hint.F("inspect the hosts, then: {steward plan close %s --force REASON}", id)
}

// Newest returns the ID of the plan that was opened last, finished or not; "" if there is none.
func Newest(ctx context.Context, b Board) (string, error) {
	ptr, _, err := readPointer(ctx, b)
	return ptr.Plan, err
}

// Listed is one plan of a listing.
type Listed struct {
	*Plan
	State   *State // nil if it cannot be read
	Problem error
}

func (l Listed) finished() bool {
	return l.State != nil && l.State.Phase != Open && l.State.Phase != RollingBack
}

// List returns all plans: the unfinished ones first, then the newest. A plan that cannot be read is listed
// with its ID and the problem.
func List(ctx context.Context, b Board) ([]Listed, error) {
	names, err := b.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list plans: %w", err)
	}
	var all []Listed
	for _, name := range names {
		id, leaf, _ := strings.Cut(name, "/")
		if leaf != planLeaf || !idForm.MatchString(id) {
			continue
		}
		p, st, err := Load(ctx, b, id)
		if err != nil && (b.Away(err) || ctx.Err() != nil) {
			return nil, err
		}
		if p == nil {
			p = &Plan{ID: id}
		}
		all = append(all, Listed{Plan: p, State: st, Problem: err})
	}
	last := map[bool]int{true: 1}
	slices.SortFunc(all, func(a, b Listed) int {
		return cmp.Or(last[a.finished()]-last[b.finished()], b.Made.Compare(a.Made),
			strings.Compare(a.ID, b.ID))
	})
	return all, nil
}
