package plan

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	mrand "math/rand/v2"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

const (
	// swapTries is how often a state that others change too is read and written again.
	swapTries = 30
	swapPause = 100 * time.Millisecond
)

// A ledger reads and writes the state of one plan. On a machine that has the plan's code it authenticates the
// state, and knows the newest version that was seen there. Without that, nothing may be done because of it.
type ledger struct {
	*Runner
	plan *Plan
	dir  planDir // "" without a code
	code Code
	kept uint64 // the sequence number of the state that keepState wrote last
	// updating, unless nil, lets the parties of one call change the state in turn, so that they need no
	// conditional writes among themselves.
	updating *sync.Mutex
}

// openLedger returns [ErrNoCode] if this machine does not have the plan's code.
func (r *Runner) openLedger(p *Plan) (*ledger, error) {
	dir, code, err := r.keptCode(p.ID)
	if err != nil {
		return nil, err
	}
	return &ledger{Runner: r, plan: p, dir: dir, code: code}, dir.comparePlan(p)
}

// keptCode returns a plan's directory on this machine and the code in it.
func (r *Runner) keptCode(id string) (planDir, Code, error) {
	dir, err := openPlanDir(r.Dir, id)
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrNoCode
	}
	var code Code
	if err == nil {
		code, err = dir.readCode()
	}
	if errors.Is(err, ErrNoCode) {
		err = fail.New(fail.Usage, fmt.Errorf("plan %s: %w", id, ErrNoCode),
			"type the code that was printed when the plan was made: --code-file FILE (- is standard "+
				"input), or STEWARD_PLAN_CODE")
	}
	return dir, code, err
}

// Code returns the code of a plan that was opened or accepted on this machine, or [ErrNoCode].
func (r *Runner) Code(id string) (Code, error) {
	_, code, err := r.keptCode(id)
	return code, err
}

// issueCode returns the code of a plan that is about to be opened. A new one is on disk before the plan is in
// the store, so that the same command finds it after a crash.
func issueCode(parent string, p *Plan) (Code, error) {
	dir, err := makePlanDir(parent, p.ID)
	if err != nil {
		return Code{}, err
	}
	code, err := dir.readCode()
	if !errors.Is(err, ErrNoCode) {
		return code, err
	}
	code = newCode()
	return code, dir.keepPlan(p, code)
}

// Accept keeps the code of a plan that another machine has opened. It is refused unless the plan in the store
// is p, with a tag that only a machine with this code can have written.
func (r *Runner) Accept(ctx context.Context, p *Plan, code Code) error {
	doc, err := p.Encode()
	if err != nil {
		return err
	}
	var d tagged
	if err := r.retryAway(ctx, func() (err error) {
		d, _, err = readTagged(ctx, r.Board, planName(p.ID))
		return err
	}); err != nil {
		return fmt.Errorf("read plan %s: %w", p.ID, err)
	}
	if err := code.verify(planName(p.ID), d); err != nil || !bytes.Equal(d.Content, doc) {
		return fail.Refused(fmt.Errorf("the code does not fit plan %s: it belongs to another "+
			"plan, or the plan in the store was tampered with", p.ID),
			"nothing was done; compare the plan's ID and code with those printed when the plan was made")
	}
	dir, err := makePlanDir(r.Dir, p.ID)
	if err != nil {
		return err
	}
	if err := dir.keepPlan(p, code); err != nil {
		return err
	}
	if ptr, _, _ := readPointer(ctx, r.Board); ptr.Plan != p.ID { // after an error, the first run ranks it
		return nil
	}
	return assignRank(r.Dir, p.ID)
}

// State reads the state of a plan, as [Load] does, and authenticates it with the code that this machine has.
func (r *Runner) State(ctx context.Context, p *Plan) (*State, error) {
	l, err := r.openLedger(p)
	if err != nil {
		return nil, err
	}
	st, version, err := l.readState(ctx)
	if err != nil {
		return nil, err
	}
	return st, st.overtake(ctx, r.Board, version)
}

// readState reads the state and its version. Without one it returns a new state and no version. It is refused
// if no machine with the plan's code wrote it, or if this machine has seen a newer one.
func (l *ledger) readState(ctx context.Context) (*State, string, error) {
	p, name, seen := l.plan, stateName(l.plan.ID), uint64(0)
	var err error
	if l.dir != "" { // before the store is read: another party here may write meanwhile
		if seen, err = l.dir.readSeen(); err != nil {
			return nil, "", err
		}
	}
	d, version, err := readTagged(ctx, l.Board, name)
	if err != nil {
		return nil, "", unreadable(ctx, l.Board, fmt.Errorf("read the state of plan %s: %w", p.ID, err))
	}
	if l.dir != "" && version != "" {
		err = l.code.verify(name, d)
	}
	if err == nil && d.Sequence < seen {
		err = fmt.Errorf("%w (number %d, and this machine has seen %d)", errReplayed, d.Sequence, seen)
	}
	if err != nil {
		return nil, "", &unreadableError{fail.Refused(fmt.Errorf("state of plan %s: %w", p.ID, err),
			hint.F("nothing was done; find out who changed the store, then %s", inspectAndClose(p.ID)))}
	}
	if version == "" {
		return newState(p, l.Clock.now()), "", nil
	}
	st, err := decodeState(p, d.Content)
	if err != nil {
		return nil, "", &unreadableError{err}
	}
	st.Sequence = d.Sequence
	if l.dir != "" {
		l.keepState(st.Sequence, d.Content)
		err = l.dir.raiseSeen(st.Sequence)
	}
	return st, version, err
}

// writeState writes the next version of the state. It returns false if another machine was faster.
func (l *ledger) writeState(ctx context.Context, version string, st *State) (bool, error) {
	doc, err := st.Encode(l.plan)
	if err != nil {
		return false, err
	}
	name := stateName(l.plan.ID)
	sealed, err := l.code.sealDocument(name, st.Sequence+1, doc)
	if err != nil {
		return false, err
	}
	if ok, err := writeDocument(ctx, l.Board, name, version, sealed); err != nil || !ok {
		return false, err
	}
	st.Sequence++
	l.keepState(st.Sequence, doc)
	return true, l.dir.raiseSeen(st.Sequence)
}

// update changes the state, and retries while the store is unreachable.
func (l *ledger) update(ctx context.Context, change func(*State, author) error) (st *State, err error) {
	err = l.retryAway(ctx, func() (err error) {
		st, err = l.updateOnce(ctx, change)
		return err
	})
	return st, err
}

// updateOnce reads, changes and writes the state until no other machine is faster.
func (l *ledger) updateOnce(ctx context.Context, change func(*State, author) error) (*State, error) {
	if l.updating != nil {
		l.updating.Lock()
		defer l.updating.Unlock()
	}
	for try := range swapTries {
		st, version, err := l.readState(ctx)
		if err != nil {
			return nil, err
		}
		before, err := json.Marshal(st)
		if err == nil {
			err = change(st, author{l.Machine, l.Clock.now()})
		}
		if err != nil {
			return nil, err
		}
		if after, err := json.Marshal(st); version != "" && (err != nil || bytes.Equal(before, after)) {
			return st, err
		}
		st.Nonce, st.Changed = rand.Text(), l.Clock.now()
		ok, err := l.writeState(ctx, version, st)
		if err != nil {
			return nil, fmt.Errorf("write the state of plan %s: %w", l.plan.ID, err)
		}
		if ok {
			return st, nil
		}
		pause := mrand.N(swapPause) //nolint:gosec // chance, not secrecy
		if l.Jitter != nil {
			pause = l.Jitter(swapPause)
		}
		if err := wait.Sleep(ctx, pause*time.Duration(1+min(try, 10))); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("write the state of plan %s: too much contention: gave up after %d attempts",
		l.plan.ID, swapTries)
}

// retryAway repeats f while the store is unreachable, up to the runner's patience.
func (r *Runner) retryAway(ctx context.Context, f func() error) error {
	patience := r.Patience
	if patience == 0 {
		patience = defaultPatience
	}
	pause := max(r.Poll, pollLeast/5)
	for until, said := time.Now().Add(patience), false; ; {
		err := f()
		switch {
		case err == nil || !r.Board.Away(err) || ctx.Err() != nil:
			return err
		case time.Now().Add(pause).After(until):
			return fail.New(fail.Failed, fmt.Errorf("store unreachable for more than %v: %w", patience, err),
				"nothing is lost: run the same command again when the store is reachable")
		case !said:
			r.say("store unreachable, retrying for %v: %v", patience, err)
			said = true
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
		pause = min(pause*2, pollMost)
	}
}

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
