package plans

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// Plans are the plans of the cluster, in its repository.
type Plans struct {
	*session.Session
	Store *planstore.Store
	// OneMachine tells Propose that this machine executes all parties that the plan needs.
	OneMachine bool
	// NoLock is the result of [planstore.Store.CheckLock], for commands that have another way.
	NoLock error
	// Brief leaves out the routine steps of a change of members, since a person watches.
	Brief bool
	// Supersedes is an open plan that has changed nothing, and that Propose closes for the new one.
	Supersedes string
}

// IsAlone reports whether no other machine can take part in a plan.
func (a *Plans) IsAlone() bool { return a.NoStore() || a.NoLock != nil }

// Find is Open for plans that exist. Without a configured store, it returns those of this machine alone.
func Find(ctx context.Context, s *session.Session) (*Plans, error) {
	if err := s.FindLocalStore(); err != nil {
		return nil, err
	}
	return Open(ctx, s)
}

// Open returns the plans of the session's cluster.
func Open(ctx context.Context, s *session.Session) (*Plans, error) {
	r, err := s.Repository(ctx)
	if s.Config.Store == "" {
		err = fail.Hint(err, hint.F("all machines of a plan must share its store; %s", fail.AdviceOf(err)))
	}
	if err != nil {
		return nil, err
	}
	return &Plans{Session: s, Store: planstore.Open(r, s.StateDir(), s.Note)}, nil
}

// OpenOf returns the ID of the open plan if its kind has this name; otherwise "".
func (a *Plans) OpenOf(ctx context.Context, kind string) (string, error) {
	current, err := a.Store.Current(ctx)
	if current.ID != "" && !isOfKind(current.ID, kind) {
		return "", nil // also if that plan is unreadable
	}
	if err != nil || !current.Open {
		return "", err
	}
	return current.ID, nil
}

// CheckID returns an error unless id is that of a plan whose kind has this name.
func CheckID(id, kind string) error {
	if isOfKind(id, kind) {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("%q is not a plan of this command", id), hint.F("{steward plan list}"))
}

func isOfKind(id, kind string) bool { return strings.HasPrefix(id, kind+"-") }

// NeedsSharedStore is the advice for a plan of several machines that has no store.
const NeedsSharedStore = "pass a --store that all machines share: s3://bucket/prefix, or a directory on NFS"

// SharingWarning returns the warning before a plan of several machines; "" for a bucket. Whether others have
// mounted a directory cannot be seen from here.
func SharingWarning(s *session.Session) string {
	if store.AbilitiesOfURL(s.Config.Store).Shared {
		return ""
	}
	return fmt.Sprintf("all machines of this plan must share the directory %s, as with NFS", s.Config.Store)
}

func (a *Plans) noteSharing(p *plan.Plan) {
	if warning := SharingWarning(a.Session); warning != "" && len(p.Parties()) > 1 && !a.OneMachine {
		a.Warn("%s", warning)
	}
}

// explainMissing adds to the error for a plan that is not found that it may be in another machine's
// directory.
func explainMissing(s *session.Session, err error) error {
	if fail.ExitCode(err) != fail.Usage || SharingWarning(s) == "" {
		return err
	}
	return fail.Hint(err,
		hint.F("if another machine has made the plan, both must share its store; the plans here: {steward plan list}"))
}

// A Code is what the other machines of a plan ask for.
type Code struct {
	Plan    string   `json:"plan"`
	Kind    string   `json:"kind"`
	Parties []string `json:"parties"`
	Code    string   `json:"code"`
}

// FindCode returns the code of a plan that this machine has made. Without an ID, it takes the open plan.
func FindCode(ctx context.Context, s *session.Session, id string) (*Code, error) {
	all, err := Find(ctx, s)
	if err != nil {
		return nil, err
	}
	if id == "" {
		current, err := all.Store.Current(ctx)
		if err != nil {
			return nil, err
		}
		if id = current.ID; !current.Open {
			return nil, fail.New(fail.Wanting, errors.New("no plan is open"), hint.F("{steward plan list}"))
		}
	}
	p, err := all.Store.Load(ctx, id)
	if err != nil {
		return nil, explainMissing(s, err)
	}
	code, err := all.Store.Code(id)
	if err != nil {
		return nil, fail.Hint(err, "run this as root on the machine that made the plan")
	}
	return &Code{Plan: id, Kind: p.Kind, Parties: p.Parties(), Code: code.Reveal()}, nil
}

// A Kind is what differs between the plans of different commands. A new one embeds [Base], implements Owns
// and Prepare, and is passed to `steward plan`.
type Kind interface {
	// Owns reports whether a value of [plan.Plan.Kind] is of this kind.
	Owns(name string) bool
	// Describe adds lines above the steps of a plan, which may not be authenticated.
	Describe(page *term.Page, p *plan.Plan)

	// Prepare gives the runner its actions. Those that depend on the party are left to Run and Rollback.
	Prepare(ctx context.Context, j *Joined) error
	// Party returns the party for Run and Rollback if the user has named none.
	Party(j *Joined) (string, error)
	// Run asks, executes a party, and answers.
	Run(ctx context.Context, j *Joined, party string) error
	// Rollback calls [Joined.Rollback].
	Rollback(ctx context.Context, j *Joined, party string, lost Lost) error

	// AfterRollback cleans up once this machine has undone its part. With finished, all others have too.
	AfterRollback(ctx context.Context, j *Joined, finished bool) error
	// AfterClose cleans up after an abandoned plan, which may not be authenticated.
	AfterClose(ctx context.Context, all *Plans, p *plan.Plan) error
}

// Base has the defaults of a [Kind].
type Base struct{}

// Describe adds nothing.
func (Base) Describe(*term.Page, *plan.Plan) {}

// Prepare gives the runner no actions.
func (Base) Prepare(context.Context, *Joined) error { return nil }

// Party returns the only party that this machine can be.
func (Base) Party(j *Joined) (string, error) { return j.Store.Party(j.Plan, j.State) }

// Run answers with the plan's status.
func (Base) Run(ctx context.Context, j *Joined, party string) error {
	if err := j.ConfirmSteps(ctx, party); err != nil {
		return err
	}
	return j.RunPart(ctx, j.Runner, j.Plan, party)
}

// Rollback uses the actions of Prepare.
func (Base) Rollback(ctx context.Context, j *Joined, party string, lost Lost) error {
	return j.Rollback(ctx, party, lost)
}

// AfterRollback does nothing.
func (Base) AfterRollback(context.Context, *Joined, bool) error { return nil }

// AfterClose does nothing.
func (Base) AfterClose(context.Context, *Plans, *plan.Plan) error { return nil }

// unknownKind lets the plan of a newer version be shown and closed. The runner refuses its steps.
type unknownKind struct{ Base }

func (unknownKind) Owns(string) bool { return false }

// KindOf returns the one of kinds that owns a plan.
func KindOf(p *plan.Plan, kinds []Kind) Kind {
	for _, k := range kinds {
		if k.Owns(p.Kind) {
			return k
		}
	}
	return unknownKind{}
}
