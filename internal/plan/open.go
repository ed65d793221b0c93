package plan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// openLock is the name of the lock under which plans are opened, and of the file that keeps other processes
// of this machine out.
const openLock = "open"

// Open makes the plan's code, stores the plan and makes it the cluster's open one. It is refused
// ([fail.Unsafe]) while another plan is unfinished. Opening the same plan again is no error.
func (r *Runner) Open(ctx context.Context, p *Plan) error {
	if err := p.Validate(); err != nil {
		return err
	}
	if err := r.checkCluster(p); err != nil {
		return err
	}
	unlock, err := lockOpening(r.Dir)
	if err != nil {
		return err
	}
	defer unlock()
	held, release, err := r.acquire(ctx, openLock, false)
	if err != nil {
		return err
	}
	defer release()
	code, err := issueCode(r.Dir, p)
	if err != nil {
		return err
	}
	if len(r.Secret) > 0 {
		if err := r.Share(held, p, r.Secret); err != nil {
			return err
		}
	}
	if err := r.around("board plan", func() error {
		return r.retryAway(held, func() error { return storePlan(held, r.Board, p, code) })
	}); err != nil {
		return err
	}
	return r.around("board open", func() error {
		if err := r.retryAway(held, func() error { return r.makeNewest(held, p) }); err != nil {
			return err
		}
		return assignRank(r.Dir, p.ID)
	})
}

func lockOpening(parent string) (unlock func(), err error) {
	dir, err := makePlanDir(parent, "")
	if err != nil {
		return nil, err
	}
	f, err := dir.openFile(openLock+".lock", os.O_RDWR)
	if err != nil {
		return nil, fmt.Errorf("open a plan: %w", err)
	}
	if err := lockFile(f); err != nil {
		_ = f.Close()
		return nil, fail.Refused(fmt.Errorf("open a plan: %w", err), "wait for it to end")
	}
	return func() { unlockFile(f) }, nil
}

// storePlan puts the plan on the board, where it is only a document until it is made the newest.
func storePlan(ctx context.Context, b Board, p *Plan, code Code) error {
	doc, err := p.Encode()
	if err != nil {
		return err
	}
	sealed, err := code.sealDocument(planName(p.ID), 0, doc)
	if err != nil {
		return err
	}
	ok, err := writeDocument(ctx, b, planName(p.ID), "", sealed)
	if err != nil || ok {
		return err
	}
	have, _, err := readTagged(ctx, b, planName(p.ID))
	if err != nil {
		return err
	}
	if err := code.verify(planName(p.ID), have); err != nil || !bytes.Equal(have.Content, doc) {
		return fail.Refused(errors.Join(fmt.Errorf("%w: the store has another plan called %s", errTampered,
			p.ID), err), "find out who changed it")
	}
	return nil
}

func (r *Runner) makeNewest(ctx context.Context, p *Plan) error {
	for range swapTries {
		ptr, version, err := readPointer(ctx, r.Board)
		if err != nil || ptr.Plan == p.ID {
			return err
		}
		if err := r.checkFinished(ctx, ptr); err != nil {
			return err
		}
		if ok, err := r.writePointer(ctx, version, p.ID, ""); err != nil || ok {
			return err
		}
	}
	return fmt.Errorf("open plan %s: too much contention: gave up after %d attempts", p.ID, swapTries)
}

// CheckNoneOpen returns the refusal that [Runner.Open] would, before a person is asked about a new plan.
func (r *Runner) CheckNoneOpen(ctx context.Context) error {
	ptr, _, err := readPointer(ctx, r.Board)
	if err != nil {
		return err
	}
	return r.checkFinished(ctx, ptr)
}

// checkFinished refuses while the newest plan is unfinished. Without that plan's code it believes what the
// store says.
func (r *Runner) checkFinished(ctx context.Context, newest pointer) error {
	if newest.Plan == "" || newest.Abandoned != "" {
		return nil
	}
	closing := hint.F("{steward plan close %s --force REASON}", newest.Plan)
	p, st, err := r.loadTrusted(ctx, newest.Plan)
	if err != nil {
		if r.Board.Away(err) || ctx.Err() != nil {
			return err
		}
		return fail.Refused(fmt.Errorf("another plan is open and cannot be read: %w", err),
			hint.F("find out what it has done, then: %s", closing))
	}
	if st.Phase.Finished() {
		return nil
	}
	if err := r.RefuseUntagged(ctx, p.ID); err != nil {
		return fmt.Errorf("one plan at a time: %w", err)
	}
	return fail.Refused(fmt.Errorf("plan %s (%s) is %s, since %s: one plan at a time", p.ID, p.Title,
		st.Phase, newest.At.Format(time.RFC3339)),
		hint.F("see it: {steward plan status %s}; resume: {steward plan run %s --party NAME} (%s); go back: {steward plan rollback %s}; close it: %s",
			p.ID, p.ID, strings.Join(p.Parties(), ", "), p.ID, closing))
}

// loadTrusted reads a plan and its state, authenticated if this machine has the code.
func (r *Runner) loadTrusted(ctx context.Context, id string) (*Plan, *State, error) {
	p, err := readPlan(ctx, r.Board, id)
	if err != nil {
		return nil, nil, err
	}
	l, err := r.openLedger(p)
	if errors.Is(err, ErrNoCode) {
		l, err = &ledger{Runner: r, plan: p}, nil
	}
	if err != nil {
		return p, nil, err
	}
	st, _, err := l.readState(ctx)
	return p, st, err
}

// Close ends an unfinished plan and leaves everything as it is, so that another can be opened. The reason is
// kept in the store.
func (r *Runner) Close(ctx context.Context, id, reason string) error {
	if err := checkReason(reason); err != nil {
		return err
	}
	return r.around("board close", func() error {
		p, err := readPlan(ctx, r.Board, id)
		if err == nil {
			err = r.abandonPlan(ctx, p, reason)
		}
		damaged := new(unreadableError)
		if err == nil || r.Board.Away(err) || ctx.Err() != nil || !errors.As(err, &damaged) &&
			!errors.Is(err, ErrNoCode) {
			return err
		}
		r.say("cannot write the plan's state (%v): marking the plan as closed beside it", err)
		return r.retryAway(ctx, func() error { return r.closeUnreadable(ctx, id, reason) })
	})
}

// checkReason returns an error unless the reason can be read later.
func checkReason(reason string) error {
	err := readable(reason)
	if err == nil && strings.TrimSpace(reason) != "" {
		return nil
	}
	return fail.New(fail.Usage, errors.Join(errors.New("a reason is required"), err), "--force REASON")
}

// abandonPlan closes a plan in its state, which needs the plan's code.
func (r *Runner) abandonPlan(ctx context.Context, p *Plan, reason string) error {
	l, err := r.openLedger(p)
	if errors.Is(err, ErrNoCode) {
		if _, st, lerr := Load(ctx, r.Board, p.ID); lerr == nil && st.Phase.Finished() {
			return st.abandon(p, reason, author{})
		}
	}
	if err != nil {
		return err
	}
	if err := l.checkNewest(ctx, ""); err != nil {
		return err
	}
	_, err = l.update(ctx, func(s *State, by author) error { return s.abandon(p, reason, by) })
	return err
}

// closeUnreadable closes a plan whose state this machine cannot read or write. One that is not the newest is
// closed already.
func (r *Runner) closeUnreadable(ctx context.Context, id, reason string) error {
	ptr, version, err := readPointer(ctx, r.Board)
	if err != nil || ptr.Plan != id {
		return err
	}
	ok, err := r.writePointer(ctx, version, id, reason)
	if err == nil && !ok {
		err = errors.New("another machine changed which plan is open: try again")
	}
	return err
}
