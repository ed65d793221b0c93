package plan

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// The defaults of a [Runner].
const (
	pollLeast = 500 * time.Millisecond
	pollMost  = 5 * time.Second
	pollSoon  = time.Minute // after a change, the next one is expected soon
	// defaultPatience is shorter than a lock lives without being renewed, so that a store that stays away is
	// reported as such and not as a lost lock.
	defaultPatience = 45 * time.Second
	// recordTimeout bounds what is still written after the run's context has ended.
	recordTimeout = 15 * time.Second
)

// Runner executes the parts of plans that belong to this machine.
type Runner struct {
	Board   Board
	Lock    Lock
	Dir     string // where this machine keeps plans and journals: a directory per plan
	Machine Machine
	Actions Actions
	// Cluster is the ID of this cluster in hex: a plan for another one is refused. If it is "", the actions
	// must find out.
	Cluster string
	// Say, unless nil, is given lines for people.
	Say func(line string)
	// Warn, unless nil, is given the warnings among them instead.
	Warn func(term.Warning)
	// Brief, unless nil, is called for each step that begins, instead of Say. A step, a wait and
	// [Task.Progress] are then mentioned only once they have taken long.
	Brief func(Step)
	// NamesAbsent makes a brief runner name at once the machines on which no command runs, since a person
	// must go there.
	NamesAbsent bool
	// TakeOver moves the party to this machine from one that is permanently lost.
	TakeOver bool
	// AwaitRepair makes a party keep waiting when a step of another one has failed, so that only the command
	// that has failed must be repeated.
	AwaitRepair bool
	// Secret is shared with all machines of a plan before it is open; see Share.
	Secret []byte
	// Invitation, unless nil, returns the command with which the machine of a party joins a plan. The default
	// is `steward plan run`.
	Invitation func(p *Plan, party string) string
	// Resume, unless zero, replaces `steward plan run` in the hint of a run that has ended early.
	Resume hint.Text
	// Without, unless nil, returns the command with which the plan continues without a party. It is printed
	// during a long wait for one that may be late.
	Without func(party string) string

	// Patience is how long an unreachable store is retried; 0 means 45 seconds.
	Patience time.Duration
	// Poll is the interval at which a barrier reads the state. A minute after the last change, it begins to
	// grow, to ten times that. 0 means half a second, and less right after a change.
	Poll time.Duration
	// Hook, unless nil, is called before and after everything that is journaled, and every action: "before
	// board begin X". It is for tests.
	Hook func(point string)
	// Jitter, unless nil, replaces the random choice of a pause below a bound. It is for tests.
	Jitter func(bound time.Duration) time.Duration
	// Clock is this machine's wall clock. It is for tests.
	Clock clock
}

func (r *Runner) say(format string, a ...any) {
	if w, ok := term.WarningIn(a); ok && r.Warn != nil {
		r.Warn(w)
	} else if r.Say != nil {
		r.Say(fmt.Sprintf(format, a...))
	}
}

// RoutineTime is how long a wait or a step may take without a word, for a runner that is brief.
const RoutineTime = 30 * time.Second

// isSilent reports whether the progress of something that began at some time is left out.
func (r *Runner) isSilent(began time.Time) bool {
	return r.Brief != nil && time.Since(began) < RoutineTime
}

// slowStep is after how long a brief runner says what it is doing.
const slowStep = 10 * time.Second

// announce is called when a step begins, and its result when the step ends.
func (r *Runner) announce(step Step) (end func() bool) {
	name := func() { r.say("%s: %s", step.Name, step.Text) }
	if r.Brief == nil {
		name()
		return func() bool { return false }
	}
	r.Brief(step)
	return time.AfterFunc(slowStep, name).Stop
}

func (r *Runner) hook(when, point string) {
	if r.Hook != nil {
		r.Hook(when + " " + point)
	}
}

// around calls the hook before and after f.
func (r *Runner) around(point string, f func() error) error {
	r.hook("before", point)
	defer r.hook("after", point)
	return f()
}

// A clock returns the times that other machines read; nil is time.Now. Durations are not measured with it.
type clock func() time.Time

// now returns the time as it is written: to the second, in UTC.
func (c clock) now() time.Time {
	if c == nil {
		c = time.Now
	}
	return c().UTC().Truncate(time.Second)
}

// runOptions say how one run treats its party.
type runOptions struct {
	takeOver bool
	// leave is why the party's steps are left as they are instead of being undone; "" otherwise.
	leave string
	// together has the parties that the same call executes.
	together map[string]bool
}

// A partyRun is one run of a party: the lock is held and the journal is open.
type partyRun struct {
	*ledger
	runOptions
	party   string
	journal *journal
	release func()   // the lock
	absent  []string // the parties that were last named as absent
}

// Run executes a party's steps from where they stand and returns when they are done. After a crash, a timeout
// or an error the same call resumes. It waits for steps of other parties; the wait ends with an error when
// such a step fails, when the plan is rolled back, and when ctx ends. An error of code [fail.Unsafe] is a
// refusal; steps before it may be done.
func (r *Runner) Run(ctx context.Context, p *Plan, party string) error {
	w, held, err := r.startRun(ctx, p, party, runOptions{takeOver: r.TakeOver})
	if err != nil {
		return err
	}
	return w.endRun(ctx, held, w.doSteps(held))
}

func (w *partyRun) doSteps(ctx context.Context) error {
	if err := w.checkNotUndone(); err != nil {
		return err
	}
	st, err := w.enter(ctx, "claim", func(s *State, by author) error {
		if err := s.checkRunnable(w.plan, w.party); err != nil {
			return err
		}
		return s.claimParty(w.plan, w.party, w.takeOver, by)
	})
	if err == nil {
		err = w.checkDoneKept(st)
	}
	for _, step := range w.plan.Of(w.party) {
		if err == nil && st.markOf(step.Name) != DoneOK {
			st, err = w.perform(ctx, step, doing)
		}
	}
	return err
}

// LockName returns the name of the lock under which a party of a plan runs.
func LockName(id, party string) string { return id + "/" + party }

// startRun checks what can be checked without the store, opens the journal and takes the lock. The context
// that it returns ends when the lock is lost.
func (r *Runner) startRun(ctx context.Context, p *Plan, party string, o runOptions) (
	*partyRun, context.Context, error,
) {
	w, err := r.Local().openParty(p, party)
	if err != nil {
		return nil, nil, err
	}
	held, release, err := r.acquire(ctx, LockName(p.ID, party), o.takeOver)
	if err != nil {
		w.journal.close()
		return nil, nil, err
	}
	w.runOptions, w.release = o, release
	return w, held, nil
}

// endRun returns the run's error. A run that ends before its part is done leaves a note in the state.
func (w *partyRun) endRun(ctx, held context.Context, err error) error {
	defer w.journal.close()
	defer w.release()
	if err != nil && held.Err() != nil && ctx.Err() == nil {
		err = fail.New(fail.Failed, fmt.Errorf("party %s of plan %s stopped: %w: %w", w.party, w.plan.ID,
			ErrLockLost, err), hint.F("see who executes it now: {steward plan status %s}", w.plan.ID))
	}
	if err == nil || fail.ExitCode(err) == fail.Unsafe {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout/3)
	defer cancel()
	if _, nerr := w.updateOnce(ctx, func(s *State, by author) error {
		s.stopParty(w.party, err.Error(), by)
		return nil
	}); nerr != nil {
		w.say("cannot record in the store why this run stopped: %v", nerr)
	}
	return err
}

// enter makes the first change of a run, and compares the state with this machine's journal.
func (w *partyRun) enter(ctx context.Context, what string, change func(*State, author) error) (*State,
	error,
) {
	if err := w.checkNewest(ctx, w.party); err != nil {
		return nil, err
	}
	if err := w.forgetOthers(ctx); err != nil {
		return nil, err
	}
	st, err := w.updateAs(ctx, what, change)
	if err == nil && st.hasWork(w.plan, w.party) {
		err = assignRank(w.Dir, w.plan.ID)
	}
	if err != nil {
		return nil, err
	}
	return st, w.compareJournal(st)
}

// forgetOthers notes in the journal, before a party becomes this machine's, that its earlier lines are
// outdated: another machine has executed the party meanwhile.
func (w *partyRun) forgetOthers(ctx context.Context) error {
	return w.retryAway(ctx, func() error {
		st, _, err := w.readState(ctx)
		if err != nil {
			return err
		}
		if have := st.Parties[w.party]; have != nil && have.Machine == w.Machine {
			return nil
		}
		return w.around("local claimed", func() error { return w.appendLine(claimedLine, "", nil, "") })
	})
}

// updateAs changes the state, between hooks.
func (w *partyRun) updateAs(ctx context.Context, what string, change func(*State, author) error) (
	st *State, err error,
) {
	err = w.around("board "+what, func() error {
		st, err = w.update(ctx, change)
		return err
	})
	return st, err
}

// checkCluster returns an error if the plan is for another cluster.
func (r *Runner) checkCluster(p *Plan) error {
	if r.Cluster == "" || r.Cluster == p.Cluster {
		return nil
	}
	return fail.Refused(fmt.Errorf("plan %s is for cluster %s, this is cluster %s", p.ID, p.Cluster,
		r.Cluster), hint.F("see the plans of this cluster: {steward plan list}"))
}

// checkPlan returns an error unless this runner can execute the party's part.
func (r *Runner) checkPlan(p *Plan, party string) error {
	if err := p.Validate(); err != nil {
		return err
	}
	if err := r.checkCluster(p); err != nil {
		return err
	}
	if len(p.Of(party)) == 0 {
		return fail.New(fail.Usage, fmt.Errorf("plan %s has no party %q", p.ID, party),
			"its parties: "+strings.Join(p.Parties(), ", "))
	}
	for _, step := range p.Of(party) {
		if r.Actions[step.Action].Do == nil {
			return fail.New(fail.Usage, fmt.Errorf(
				"step %q of plan %s: this version of steward has no action %q",
				step.Name, p.ID, step.Action), "use the version that made the plan")
		}
	}
	return nil
}

// Lock keeps a second run out, on this machine and elsewhere.
type Lock interface {
	// Hold takes the lock of that name and renews it until release is called. The context held ends
	// when the lock is lost. If another machine has the lock, the error is a
	// [*HeldError]. A lock that this very machine left behind is taken over at once: the caller has made
	// sure, by a file lock, that no other process here uses it.
	Hold(ctx context.Context, name string) (held context.Context, release func(), err error)
}

// ErrLockLost means that another machine may have the lock by now, so the work under it must stop.
var ErrLockLost = errors.New("the lock was lost")

// HeldError is returned when another process has the lock.
type HeldError struct {
	By    string    // host and process, for people
	Until time.Time // when it expires unless renewed, by this machine's clock
}

func (e *HeldError) Error() string {
	return fmt.Sprintf("locked by %s until %s (or longer, if renewed)", e.By,
		e.Until.UTC().Format(time.RFC3339))
}

// acquire takes a lock. If patient, it waits once for the lock of a machine that is said to be lost to
// expire; if that lock is renewed, the machine is not lost.
func (r *Runner) acquire(ctx context.Context, name string, patient bool) (
	held context.Context, release func(), err error,
) {
	for {
		err := r.retryAway(ctx, func() (err error) {
			held, release, err = r.Lock.Hold(ctx, name)
			return err
		})
		var other *HeldError
		if err == nil || !errors.As(err, &other) {
			return held, release, err
		}
		if !patient {
			return nil, nil, fail.Refused(fmt.Errorf("another operator is at work: %w", err),
				hint.F("wait for it to end, or watch it: {steward plan list}; {steward plan status PLAN --watch}"))
		}
		patient = false
		r.say("waiting for the lock of %s to expire at %s", other.By, other.Until.UTC().Format(time.RFC3339))
		if err := wait.Sleep(ctx, max(time.Until(other.Until), 0)+time.Second); err != nil {
			return nil, nil, err
		}
	}
}

// RunTogether is [Runner.Run] for several parties of this machine. The first error ends all of them. Parties
// after the first are skipped if another process executes them.
func (r *Runner) RunTogether(ctx context.Context, p *Plan, parties ...string) error {
	return r.workTogether(ctx, p, parties, (*partyRun).doSteps)
}

// RollbackTogether is to [Runner.Rollback] what RunTogether is to Run.
func (r *Runner) RollbackTogether(ctx context.Context, p *Plan, parties ...string) (*State, error) {
	if len(parties) == 1 {
		return r.Rollback(ctx, p, parties[0])
	}
	if err := r.workTogether(ctx, p, parties, func(w *partyRun, held context.Context) error {
		_, err := w.undoSteps(held)
		return err
	}); err != nil {
		return nil, err
	}
	return r.State(ctx, p)
}

// workTogether takes the locks of all parties before any of them begins a step.
func (r *Runner) workTogether(ctx context.Context, p *Plan, parties []string,
	work func(*partyRun, context.Context) error,
) error {
	group, ctx := errgroup.WithContext(ctx)
	runs, together := map[*partyRun]context.Context{}, map[string]bool{}
	for i, party := range parties {
		w, held, err := r.startRun(ctx, p, party, runOptions{takeOver: r.TakeOver, together: together})
		if i > 0 && errors.Is(err, errBusy) {
			continue
		}
		if err != nil {
			for started := range runs {
				started.release()
				started.journal.close()
			}
			return err
		}
		runs[w], together[party] = held, true
	}
	var updating sync.Mutex
	for w, held := range runs {
		w.updating = &updating
		group.Go(func() error { return w.endRun(ctx, held, work(w, held)) })
	}
	return group.Wait()
}

// waitsForItself reports whether an error of [State.permit] concerns only parties of this same call. People
// need not hear of that, and a step that has failed in an earlier run is about to be repeated.
func (w *partyRun) waitsForItself(err error) bool {
	if failed, ok := errors.AsType[*failedError](err); ok {
		return w.together[failed.party]
	}
	first, ok := errors.AsType[*waitingError](err)
	if !ok {
		return false
	}
	for _, name := range first.steps {
		if step, _ := w.plan.Step(name); !w.together[step.Party] {
			return false
		}
	}
	return true
}
