package planstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

const (
	probeKey = "coordination/probe"
	// oldState is where versions that did not authenticate plans kept them.
	oldState = "/var/lib/steward/plans"
)

// Store holds the plans of one cluster, as seen from this machine.
type Store struct {
	Machine plan.Machine // zero if it cannot be identified
	unknown error        // why
	repo    *repo.Repo
	docs    plan.Board
	dir     string // of this machine's journals and codes
	say     func(format string, a ...any)

	isProbed bool
	noLock   error // the probe's result
}

// Open returns the plans in a repository. stateDir is where this machine keeps its journals and codes; say is
// called with every line for people.
func Open(r *repo.Repo, stateDir string, say func(format string, a ...any)) *Store {
	m, err := plan.ThisMachine()
	return &Store{
		Machine: m, unknown: err, repo: r, docs: r.Plans(plan.DocumentKind), say: say,
		dir: filepath.Join(stateDir, "plans"),
	}
}

// Offline returns a runner without a store, for the plans that this machine has taken part in.
func Offline(stateDir string, say func(format string, a ...any)) (*plan.Runner, error) {
	m, err := plan.ThisMachine()
	return (&Store{Machine: m, say: say, dir: filepath.Join(stateDir, "plans")}).bareRunner(), err
}

// String returns the address of the store.
func (s *Store) String() string { return s.repo.Store().String() }

// List returns all plans, the unfinished ones first.
func (s *Store) List(ctx context.Context) ([]plan.Listed, error) { return plan.List(ctx, s.docs) }

// Load reads a plan. Nothing of it is authenticated.
func (s *Store) Load(ctx context.Context, id string) (*plan.Plan, error) {
	p, _, err := plan.Load(ctx, s.docs, id)
	return p, err
}

// ErrNoPlan is returned by Newest for a repository without plans.
var ErrNoPlan = errors.New("no plan was ever opened")

// Newest returns the ID of the plan that was opened last.
func (s *Store) Newest(ctx context.Context) (string, error) {
	id, err := plan.Newest(ctx, s.docs)
	if err == nil && id == "" {
		err = fail.New(fail.Wanting, fmt.Errorf("%w in %s", ErrNoPlan, s),
			hint.F("check --store and --cluster: {steward config show}"))
	}
	return id, err
}

// Current is the plan that was opened last. No other can be open.
type Current struct {
	ID     string       // "" if no plan was ever opened
	Status *plan.Status // nil without a plan, or if it cannot be read
	Open   bool         // it is being executed or rolled back, even if no step has begun
}

// Current returns the plan that was opened last, and whether it is still open. If that plan cannot be read,
// its ID is returned with the error.
func (s *Store) Current(ctx context.Context) (c Current, err error) {
	if c.ID, err = plan.Newest(ctx, s.docs); err != nil || c.ID == "" {
		return c, err
	}
	c.Status, err = s.Status(ctx, c.ID)
	c.Open = err == nil && c.Status.Phase != "" && !c.Status.Finished
	return c, err
}

// Status returns the status of a plan on all its hosts. It is authenticated if this machine has the plan's
// code.
func (s *Store) Status(ctx context.Context, id string) (*plan.Status, error) {
	p, st, err := plan.Load(ctx, s.docs, id)
	if err != nil {
		return nil, err
	}
	status := p.Status(st)
	st, err = s.bareRunner().State(ctx, p)
	switch {
	case errors.Is(err, plan.ErrNoCode), errors.Is(err, fs.ErrPermission):
		return status, nil
	case fail.ExitCode(err) == fail.Unsafe:
		status.Problem = err.Error()
		return status, nil
	case err != nil:
		return nil, err
	}
	status = p.Status(st)
	status.Authenticated = true
	return status, nil
}

// CheckNoneOpen refuses while a plan is unfinished.
func (s *Store) CheckNoneOpen(ctx context.Context) error { return s.bareRunner().CheckNoneOpen(ctx) }

// Code returns the code of a plan that this machine has made or joined.
func (s *Store) Code(id string) (plan.Code, error) { return s.bareRunner().Code(id) }

// Away reports whether an error means that the store is unreachable at the moment.
func (s *Store) Away(err error) bool { return s.docs.Away(err) }

// Close abandons an unfinished plan.
func (s *Store) Close(ctx context.Context, id, reason string) error {
	if s.unknown != nil {
		return s.unknown
	}
	return s.bareRunner().Close(ctx, id, reason)
}

func (s *Store) bareRunner() *plan.Runner {
	return &plan.Runner{
		Board: s.docs, Dir: s.dir, Machine: s.Machine, Say: func(line string) { s.say("%s", line) },
		Warn: func(w term.Warning) { s.say("%s", w) },
	}
}

// WithoutLock is the way around a store that cannot coordinate hosts.
const WithoutLock = "change a member on its own machine"

// CheckLock refuses a plan of several machines if the store has no conditional writes. A probe that fails is
// left to [Store.Runner], so that a dry run works with keys that cannot write.
func (s *Store) CheckLock(ctx context.Context) error {
	if !store.AbilitiesOf(s.repo.Store()).MayIgnoreConditions || !errors.Is(s.probe(ctx), errNoConditions) {
		return nil
	}
	return fail.Refused(fmt.Errorf("%w: it cannot coordinate the hosts of a plan", s.noLock),
		"see what works instead: docs/backup/stores.md#without-conditional-writes")
}

// probe is checkLocks, which writes to the store only until the answer is known.
func (s *Store) probe(ctx context.Context) error {
	if !s.isProbed {
		s.noLock = checkLocks(ctx, s.repo.Store())
		s.isProbed = s.noLock == nil || errors.Is(s.noLock, errNoConditions)
	}
	return s.noLock
}

// Runner opens, executes and rolls back a plan on this machine. A plan that other machines take part in must
// have passed [Store.CheckLock].
func (s *Store) Runner(ctx context.Context, p *plan.Plan, actions plan.Actions) (*plan.Runner, error) {
	if s.unknown != nil {
		return nil, s.unknown
	}
	old := filepath.Join(oldState, p.ID)
	if _, err := os.Lstat(old); err == nil {
		term.Warn(s.say, "ignoring the journals in %s: the user of stewardd can change them", old)
	}
	st := s.repo.Store()
	switch err := s.probe(ctx); {
	case err == nil:
	case !errors.Is(err, errNoConditions):
		return nil, err
	default:
		term.Warn(s.say,
			"%s does not honour conditions: its lock does not exclude other hosts; make sure that "+
				"no one else works on this cluster", st)
	}
	r := s.bareRunner()
	r.Actions, r.Lock = actions, &lock{store: st, machine: s.Machine, dir: s.dir, ttl: lockTTL}
	return r, nil
}

// Party returns the party of a plan that this machine executes: the only party, or the only one that this
// machine has already claimed.
func (s *Store) Party(p *plan.Plan, st *plan.State) (string, error) {
	all := p.Parties()
	var here []string
	for _, party := range all {
		if s.Executes(st, party) {
			here = append(here, party)
		}
	}
	switch {
	case len(here) == 1:
		return here[0], nil
	case len(all) == 1:
		return all[0], nil
	}
	return "", fail.New(fail.Usage, fmt.Errorf("plan %s has several parties: %s", p.ID,
		strings.Join(all, ", ")), "name the one that this machine executes: --party NAME")
}

// Executes reports whether this machine has claimed a party.
func (s *Store) Executes(st *plan.State, party string) bool {
	have := st.Parties[party]
	return have != nil && have.Machine == s.Machine
}

// Publish opens a new plan, once the second in which the plan was made is over. An ID is the hash of a plan
// and of that second, so the same change could otherwise get the ID of a plan that has just ended.
func Publish(ctx context.Context, r *plan.Runner, p *plan.Plan) error {
	if err := wait.Sleep(ctx, min(time.Until(p.Made.Add(time.Second)), time.Second)); err != nil {
		return err
	}
	return r.Open(ctx, p)
}
